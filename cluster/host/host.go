// Package host is a server's part in one job. It follows the job's decisions, starts and stops the
// shards that they give to the server, runs for coordinator when there is none, and fetches
// checkpoint files from other servers. A [Host] is a pure state machine, like a shard: the fault
// simulation runs exactly this code.
//
// Its API may change.
package host

import (
	"slices"
	"time"

	"tributary/cluster/roster"
	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
)

// Config is what a host is made for.
type Config struct {
	protocol.Terms
	Self        ledger.Server
	Owners      []string // by shard, as the job was submitted
	Coordinator string   // likewise
	// OneMachine says that the job's servers share a disk, and end together: nothing is copied
	// or moved.
	OneMachine bool
	// Echo says that the host receives its own heartbeats, see [roster.Listener].
	Echo bool
}

// OutKind says what the driver must do with an [Out].
type OutKind uint8

// The kinds of output.
const (
	ToServers OutKind = iota // send H and Tail to all servers, and to the coordinator
	Recall                   // read the job's record and call Recalled
	Journal                  // Record has decisions that are new here
	Start                    // start Shard, and hand it Record; call Failed if it ends
	Reopen                   // serve Shard of a finished job, as Record says, from its last checkpoint
	Stop                     // stop Shard
	Lead                     // start a coordinator; call Deposed if it ends
	Resign                   // stop it
	Rouse                    // wake it if it rests
	List                     // remove obsolete copies, then list the files and call Listed
	Fetch                    // copy Part from server From, then call Fetched
)

// Out is something that the driver must do.
type Out struct {
	Kind   OutKind
	H      wire.Header
	Tail   []byte
	Record *ledger.Record
	Shard  int
	Part   ledger.Part
	From   string
	Silent time.Duration // Lead: how long the server of the coordinator before has been
	// Repeats says of ToServers that the heartbeat has no news, and can wait for the one that the server sends for all jobs.
	Repeats bool
}

// Host is the state machine. Its outputs belong to the caller.
type Host struct {
	cfg     Config
	led     ledger.Follower
	read    bool // the record was, at least once
	servers *roster.Roster
	flags   roster.Flag // those that no other field implies
	memory  int64
	shards  map[int]uint64 // epochs of those that run here
	election
	copies

	listener roster.Listener
	cutOff   bool // the broker was away at the last tick
	resting  bool
	restedAt time.Duration // when the last rest began
	wokeAt   time.Duration // and when it ended

	now    time.Duration
	seq    uint64
	said   roster.Beat // the last heartbeat
	saidAt time.Duration
	calls  time.Duration // until when this server needs the others of a finished job
	called time.Duration // and until when another one does, or files are copied
	audits time.Duration // until when it looks for files of a finished job that lack a copy
	outs   []Out
}

// New returns a host that will ask for the job's record.
func New(cfg Config, now time.Duration) *Host {
	h := &Host{cfg: cfg, servers: roster.New(now), flags: roster.Reopens | roster.Bundles, shards: map[int]uint64{}, now: now, called: now - lingers}
	h.led.Keep, h.led.Recent = cfg.Checkpoints, cfg.Recent()
	h.listener = roster.NewListener(cfg.Echo, now)
	h.election = election{heard: now, patience: firstPatience}
	h.copies = copies{fetches: map[ledger.Part]*fetch{}, damaged: map[heldBy]string{}}
	return h
}

// Ledger returns the decisions so far, in sum.
func (h *Host) Ledger() *ledger.State { return &h.led.State }

// Placement names the owners of the shards.
func (h *Host) Placement() ledger.Placement { return h.led.Or(h.cfg.Owners) }

// enter begins a call. Time in which the host could not have heard others does not count as their silence.
func (h *Host) enter(now time.Duration) {
	if excused := h.listener.Advance(!h.cutOff && !h.resting, now); excused > 0 {
		h.servers.Delay(excused)
		h.heard = min(h.heard+excused, now)
	}
	h.now, h.outs = now, nil
}

func (h *Host) out(o Out) { h.outs = append(h.outs, o) }

// Tick does what is due at now. Call it every 50 ms or so, unless the host is [Host.Asleep].
// Without a connection to the broker the silence of others means nothing.
func (h *Host) Tick(connected bool, now time.Duration) []Out {
	h.cutOff = !connected
	h.enter(now)
	if !h.read {
		h.led.NoteMissing()
	}
	if h.led.Ask(now, time.Second) > 0 {
		h.out(Out{Kind: Recall})
	}
	if h.read && now >= h.listAt && !h.resting {
		h.list()
	}
	return h.settle()
}

// settle ends a call with what follows from it.
func (h *Host) settle() []Out {
	if !h.read {
		return h.outs
	}
	h.elect()
	if h.needed() {
		h.copy()
	}
	if h.copying() {
		h.called = max(h.called, h.now+time.Second)
	}
	if !h.Asleep() {
		h.beat()
	}
	return h.outs
}

// Handle takes news of the coordinator or a server's heartbeat, and releases it.
func (h *Host) Handle(m *wire.Message, now time.Duration) []Out {
	defer m.Release()
	h.enter(now)
	h.listener.Received()
	switch {
	case m.Job != h.cfg.Job, m.OtherSubmission(h.cfg.Submission):
	case m.Kind == wire.News:
		if h.led.NoteExists(m.Seq); m.Seq >= h.led.LeadAt { // else of a coordinator that was replaced
			h.heard, h.called = now, now+time.Second
		}
		if h.read && len(m.Tail) > 0 {
			h.follow(m.Tail)
		}
		h.hearBeacon(m)
	case m.Kind == wire.Serving:
		if b, err := roster.Decode(&m.Header, m.Tail); err == nil && b.Node != h.cfg.Self.Node {
			h.hear(b)
		}
	}
	return h.settle()
}

func (h *Host) hear(b *roster.Beat) {
	if h.now-h.restedAt > roster.RestGrace {
		h.endRest()
	}
	if was := h.servers.Get(b.Node); was == nil || was.Flags != b.Flags || !slices.Equal(was.Files, b.Files) {
		h.lookAt = 0
	}
	if h.servers.Hear(b, h.now) {
		h.said = roster.Beat{} // it has not heard of this one either
	}
	if b.Is(roster.Calls | roster.Copying) {
		h.called = h.now + time.Second
	}
	if b.Is(roster.Calls) {
		h.rouse()
	}
	if h.led.Finished && b.Is(roster.Leads) && b.Node == h.Leader() { // its coordinator may rest
		h.heard = h.now
	}
}

// Recalled hands over the job's record as it stands; nil if there is none that can be read.
func (h *Host) Recalled(rec *ledger.Record, now time.Duration) []Out {
	h.enter(now)
	h.read = true
	if rec != nil {
		h.follow(rec.Encode())
	}
	h.led.NoteCurrent()
	return h.settle()
}

// follow applies decisions.
func (h *Host) follow(tail []byte) {
	was := h.led.State
	var last *ledger.Decision
	for last = range h.led.Read(tail) {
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
		h.began = h.now
		clear(h.damaged) // they may have been mended
	}
	if h.led.Timeline != was.Timeline || h.led.Newest() != was.Newest() {
		h.list()
	}
	if h.led.LeadAt != was.LeadAt {
		h.heard, h.said = h.now, roster.Beat{}
	}
	if h.led.Timeline != was.Timeline || h.led.Finished != was.Finished {
		h.place()
	}
}

// beat sends a heartbeat if it is time, or says something new.
func (h *Host) beat() {
	b := roster.Beat{Server: h.cfg.Self, Flags: h.flags, Memory: h.memory, Trouble: h.trouble, Timeline: h.listedIn, Files: h.usable()}
	if h.leads {
		b.Flags |= roster.Leads
	}
	if h.copying() {
		b.Flags |= roster.Copying
	}
	if h.now < h.calls {
		b.Flags |= roster.Calls
	}
	was := &h.said
	same := b.Server == was.Server && b.Flags == was.Flags && b.Timeline == was.Timeline && slices.Equal(b.Files, was.Files)
	if same && h.now-h.saidAt < roster.BeatEvery {
		return
	}
	// A heartbeat after a sleep is news, and so is every one to a server of an earlier version.
	repeats := same && h.now-h.saidAt < 2*roster.BeatEvery &&
		!slices.ContainsFunc(h.servers.All(), func(s *roster.Server) bool { return s.Alive(h.now) && !s.Is(roster.Bundles) })
	h.seq++
	b.Seq, b.Files = h.seq, slices.Clone(b.Files)
	h.said, h.saidAt = b, h.now
	h.servers.Hear(&b, h.now)
	header, tail := b.Encode(h.cfg.Job)
	header.Submission = h.cfg.Submission
	h.out(Out{Kind: ToServers, H: header, Tail: tail, Repeats: repeats})
}

// Offer says how many bytes of the server's memory other jobs leave to this one.
func (h *Host) Offer(memory int64) { h.memory = memory }

// A finished job costs its servers nothing until one of them calls the others.
const (
	callsFor = 5 * time.Second
	lingers  = time.Second // heartbeats go on after that: no server that still acts misses any
)

// Wake hears that a finished job is asked for: if its coordinator is gone, another one is elected.
func (h *Host) Wake(now time.Duration) []Out {
	h.enter(now)
	h.call()
	return h.settle()
}

// Audit has the servers of a finished job tell each other their files, and replace lost copies. Its coordinator
// and its shards stay at rest. A stopped or halted job wakes up whole.
func (h *Host) Audit(now time.Duration) []Out {
	h.enter(now)
	h.audit()
	return h.settle()
}

func (h *Host) audit() {
	if h.endRest(); (h.led.Finished || !h.read) && !h.cfg.OneMachine {
		h.audits = h.now + callsFor
	}
}

// Auditing reports whether [Host.Audit] is still at work.
func (h *Host) Auditing() bool { return !h.read && h.now < h.audits || h.led.Finished && h.copying() }

func (h *Host) call() {
	h.endRest()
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

// needed reports whether the host has to look after the job.
func (h *Host) needed() bool {
	return !h.resting && (!h.led.Finished || h.now < max(h.calls, h.called))
}

// Asleep reports whether the host needs no ticks until the next other call.
func (h *Host) Asleep() bool {
	return h.resting || h.led.Finished && !h.led.Behind() && h.now >= h.called+lingers && (h.calls == 0 || h.now >= h.calls+2*lingers)
}
