// Package host implements one server's role in one job. It follows the coordinator's decisions, starts and stops the
// shards assigned to the server, runs for coordinator when there is none, and fetches checkpoint files from other
// servers. A [Host] is a pure state machine, like a shard, so the fault simulation runs exactly this code.
package host

import (
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/roster"
)

// Config describes the job and the server that a [Host] runs for.
type Config struct {
	protocol.Terms
	Self        ledger.Server
	Owners      []string // the node of each shard when the job was submitted
	Coordinator string   // the coordinator's node when the job was submitted
	// OneMachine is true if the job's servers share a disk and exit together. Checkpoints are then not copied, and
	// shards are not moved.
	OneMachine bool
	// Echo is true if the host receives its own heartbeats; see [roster.Listener].
	Echo bool
	// Standby makes the heartbeats say [roster.Standby].
	Standby bool
}

// OutKind identifies the action that an [Out] requests from the driver, the code that does a host's I/O.
type OutKind uint8

// The kinds of output.
const (
	ToServers OutKind = iota // send H and Tail to all servers, and to the coordinator
	Recall                   // read the job's record and call Recalled
	Journal                  // log the newly learned decisions in Record
	Start                    // start the primary or the backup of Shard from Record; call Failed if it ends
	Reopen                   // serve Shard of a finished job from its last checkpoint, as described by Record
	Stop                     // stop Shard
	Lead                     // start a coordinator; call Deposed if it ends
	Resign                   // stop the local coordinator
	Rouse                    // wake the local coordinator if it is idle
	List                     // remove obsolete copies, then list the files and call Listed
	Fetch                    // copy Part from server From, then call Fetched
	Reassign                 // the local replica of Shard is now its only one; Record has its epoch
	HandOver                 // stop Shard, keep its state in memory as the copy Part, and call Copied, or Failed
	FetchCopy                // fetch the copy Part from the memory of server From, verify it, and call Copied
	DropCopy                 // free the copy Part, or stop fetching it
)

// Out is an action that the host requests from its driver. Kind determines which fields are set.
type Out struct {
	Kind   OutKind
	H      wire.Header
	Tail   []byte
	Record *ledger.Record
	Shard  int
	Self   ledger.Server // for Start, Reopen and Reassign: this process, whose role Record names
	Part   ledger.Part
	From   string
	Silent time.Duration     // for Lead: the time since the last heartbeat of the previous coordinator's server
	Broker wire.SharedBroker // for Lead: from the previous coordinator's last beacon
	// Repeats is true for a ToServers heartbeat that is unchanged, so it can wait for the server's bundled heartbeat
	// for all jobs.
	Repeats bool
}

// Host is the state machine of one server in one job. The caller owns the outputs that its methods return.
type Host struct {
	cfg     Config
	led     ledger.Follower
	read    bool // the job's record has been read at least once
	servers *roster.Roster
	flags   roster.Flag // heartbeat flags that are not derived from other fields
	memory  int64
	unfit   string          // see [Host.SetUnfit]
	shards  map[int]replica // by shard
	election
	copies
	heartbeats
	beacons
	departure
	handover handover

	listener     roster.Listener
	disconnected bool // the broker was unreachable at the last tick
	idle         bool
	idleAt       time.Duration // when the job last went idle
	wokeAt       time.Duration // when the job last woke from idle

	now    time.Duration
	calls  time.Duration // until when this server needs the other servers of a finished job
	called time.Duration // until when another server needs this one, or files are being copied
	audits time.Duration // until when it looks for files of a finished job that lack a copy
	outs   []Out
}

// New returns a host that requests the job's record at its first tick.
func New(cfg Config, now time.Duration) *Host {
	h := &Host{cfg: cfg, servers: roster.New(now), flags: roster.Reopens, shards: map[int]replica{}, now: now, called: now - lingers}
	if cfg.Standby {
		h.flags |= roster.Standby
	}
	h.led.Keep, h.led.Recent = cfg.Checkpoints, cfg.Recent()
	h.listener = roster.NewListener(cfg.Echo, now)
	h.beacons = beacons{listensSince: now}
	h.election = election{heard: now, patience: firstPatience}
	h.copies = copies{fetches: map[ledger.Part]*fetch{}, damaged: map[heldBy]string{}, corrupt: map[ledger.Part]bool{},
		wanted: wantedParts{parts: map[ledger.Part]bool{}}}
	return h
}

// Ledger returns the job's state after all decisions that the host has applied.
func (h *Host) Ledger() *ledger.State { return &h.led.State }

// Placement returns the current assignment of shards to servers.
func (h *Host) Placement() ledger.Placement { return h.led.Or(h.cfg.Owners) }

// enter starts a call: it advances the clock to now and clears the outputs. Time in which the host could not receive
// does not count toward the other servers' timeouts.
func (h *Host) enter(now time.Duration) {
	if excused := h.listener.Advance(!h.disconnected && !h.idle, now); excused > 0 {
		h.excuse(excused, now)
		h.heard = min(h.heard+excused, now)
	}
	h.passUnheard(now)
	h.now, h.outs = now, nil
}

func (h *Host) out(o Out) { h.outs = append(h.outs, o) }

// Tick advances the clock to now and returns the actions that are due. Call it about every 50 ms, unless the host is
// [Host.Asleep]. While connected is false, the broker is unreachable and other servers do not time out.
func (h *Host) Tick(connected bool, now time.Duration) []Out {
	h.disconnected = !connected
	h.enter(now)
	if !h.read {
		h.led.NoteMissing()
	}
	if h.led.Ask(now, time.Second) > 0 {
		h.out(Out{Kind: Recall})
	}
	if h.read && now >= h.listAt && !h.idle {
		h.list()
	}
	return h.settle()
}

// settle finishes a call: it runs the election, starts file copies, sends a heartbeat if one is due, and returns the
// outputs.
func (h *Host) settle() []Out {
	if !h.read {
		return h.outs
	}
	h.elect()
	h.tendCopies()
	if h.needed() {
		h.copy()
	}
	if h.copying() {
		h.called = max(h.called, h.now+time.Second)
	}
	if h.Asleep() {
		h.slept = true
	} else {
		h.beat()
	}
	return h.outs
}

// Handle processes a message with the coordinator's decisions or a server's heartbeat, releases it, and returns the
// resulting actions.
func (h *Host) Handle(m *wire.Message, now time.Duration) []Out {
	defer m.Release()
	h.enter(now)
	h.listener.Received()
	switch {
	case m.Job != h.cfg.Job, m.OtherSubmission(h.cfg.Submission):
	case m.Kind == wire.News:
		if h.led.NoteExists(m.Seq); m.Seq >= h.led.LeadAt { // otherwise it is from a replaced coordinator
			h.heard, h.called = now, now+time.Second
			h.observeDigest(m)
			h.observeBroker(m)
		}
		if h.read && len(m.Tail) > 0 {
			h.follow(m.Tail)
		}
		h.observeBeacon(m)
	case m.Kind == wire.Serving:
		if b, err := roster.Decode(&m.Header, m.Tail); err == nil && b.Node != h.cfg.Self.Node {
			h.observeHeartbeat(b)
		}
	}
	return h.settle()
}

func (h *Host) observeHeartbeat(b *roster.Beat) {
	if h.now-h.idleAt > roster.IdleGrace {
		h.endIdle()
	}
	h.observeMove(b)
	if h.observe(b) {
		h.greet()
	}
	if b.Is(roster.Calls | roster.Copying) {
		h.called = h.now + time.Second
	}
	if b.Is(roster.Calls) {
		h.rouse()
	}
	if h.led.Finished && b.Is(roster.Leads) && b.Node == h.Leader() { // its coordinator may be idle
		h.heard = h.now
	}
}

// Recalled gives the host the job's current record from the store, in response to [Recall]. rec is nil if no record can
// be read.
func (h *Host) Recalled(rec *ledger.Record, now time.Duration) []Out {
	h.enter(now)
	h.read = true
	if rec != nil {
		h.follow(rec.Encode())
	}
	h.led.NoteCurrent()
	return h.settle()
}

// follow applies the decisions encoded in payload, and starts or stops shards accordingly.
func (h *Host) follow(payload []byte) {
	was := h.led.State
	var last *ledger.Decision
	for last = range h.led.Read(payload) {
	}
	switch {
	case h.led.N == was.N:
		return
	case last.N == was.N+1:
		h.out(Out{Kind: Journal, Record: &ledger.Record{State: was, Last: last}})
	default:
		h.out(Out{Kind: Journal, Record: &ledger.Record{State: h.led.State}})
	}
	if h.led.Timeline != was.Timeline {
		clear(h.damaged) // the files may have been repaired
		clear(h.corrupt)
	}
	if h.led.Timeline != was.Timeline || h.led.Failovers != was.Failovers {
		h.began = h.now
	}
	if h.led.Timeline != was.Timeline || h.led.Newest() != was.Newest() {
		h.movedAt = h.now
		h.list()
		h.examineAllNow()
	}
	if h.led.LeadAt != was.LeadAt {
		h.heard, h.said = h.now, roster.Beat{}
	}
	if h.led.Timeline != was.Timeline || h.led.Finished != was.Finished || h.led.Failovers != was.Failovers {
		h.place()
		h.wanted.outdated = true
	}
}

// Offer sets the number of bytes of the server's memory that are available to this job. Heartbeats advertise it.
func (h *Host) Offer(memory int64) { h.memory = memory }

// A finished job costs its servers nothing until one of them wakes the others, which it does for the duration callsFor.
const (
	callsFor = 5 * time.Second
	lingers  = time.Second // heartbeats continue for this much longer, so that no active server misses one
)

// Wake activates a finished job because a client has requested it. If its coordinator is gone, a new one is elected.
func (h *Host) Wake(now time.Duration) []Out {
	h.enter(now)
	h.call()
	return h.settle()
}

// Audit makes the servers of a finished job exchange their file lists and replace lost copies; its coordinator and
// shards stay idle. A stopped or halted job wakes up completely.
func (h *Host) Audit(now time.Duration) []Out {
	h.enter(now)
	h.audit()
	return h.settle()
}

func (h *Host) audit() {
	if h.endIdle(); (h.led.Finished || !h.read) && !h.cfg.OneMachine {
		h.audits = h.now + callsFor
	}
}

// Auditing reports whether the work that [Host.Audit] started is still in progress.
func (h *Host) Auditing() bool { return !h.read && h.now < h.audits || h.led.Finished && h.copying() }

func (h *Host) call() {
	h.endIdle()
	if h.led.Finished {
		h.calls = h.now + callsFor
		h.rouse()
	}
}

func (h *Host) rouse() {
	if h.leads {
		h.out(Out{Kind: Rouse})
	}
}

// needed reports whether the job needs the host to be active: it is not idle, and it is either unfinished or has been
// woken.
func (h *Host) needed() bool {
	return !h.idle && (!h.led.Finished || h.now < max(h.calls, h.called))
}

// Asleep reports whether the driver may stop calling Tick until it next calls another method.
func (h *Host) Asleep() bool {
	return h.idle || h.led.Finished && !h.led.Behind() && h.now >= h.called+lingers && (h.calls == 0 || h.now >= h.calls+2*lingers)
}
