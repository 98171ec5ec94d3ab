// Package coord is the coordinator of a job: who is in, and what was decided.
//
// Its API may change.
package coord

import (
	"fmt"
	"time"

	"tributary/cluster/roster"
	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/round"
	"tributary/watch"
)

// Config is what a coordinator is made for.
type Config struct {
	protocol.Terms
	Workers       int            // to wait for before the first step
	Numerics      int            // version of this program for the job
	Submitted     int            // and that of the program that the job was submitted with
	Patience      round.Patience // with contributions to a step that is closed by decision
	Cohorts       round.Cohorts  // whom rounds ask; no Places: there are none, and steps ask every rank
	OnLoss        protocol.OnLoss
	Needed        []int         // ranks without which no step closes, even where others may be missing
	WorkerTimeout time.Duration // silence after which a worker counts as lost
	StartTimeout  time.Duration // longest wait for workers before the first step
	Spec          []byte        // the job as JSON, handed to workers that join
	Nonce         uint64        // names this process in ambiguous compare-and-sets
	Reached       uint64        // steps that were made by the time this coordinator began, for people
	Node          string        // where this coordinator runs
	Own           bool          // workers are programs of people's own, for people
	Owners        []string      // by shard: the node that it was submitted to
	Leader        string        // and that of the first coordinator; empty: Node
	Silent        time.Duration // how long the server of the coordinator before has been
	Servers       int           // that hold shards at most; 0: all
	Replace       time.Duration // silence after which a server counts as lost; 0: never
	Copies        bool          // a checkpoint is recorded when two servers have every part
	Echo          bool          // it receives its own server's heartbeats, see [roster.Listener]
	RestAfter     time.Duration // for which a stopped or halted job has nothing to do before it rests; 0: never
	// Takes is the memory of a server that holds some of so many shards; nil: none.
	Takes func(held, shards int) int64
}

// ConfigOf returns the configuration of a job's coordinator. The driver must still set the nonce, the record and the
// names of the nodes.
func ConfigOf(p *protocol.Plan) Config {
	var needed []int
	for _, n := range p.Agg.Spec().Named {
		needed = append(needed, n.Rank)
	}
	return Config{
		Terms: p.Terms, Patience: p.Stragglers, Cohorts: p.Cohorts, Workers: p.Workers, Numerics: p.Numerics, OnLoss: p.OnLoss, Needed: needed,
		WorkerTimeout: p.WorkerTimeout, StartTimeout: p.StartTimeout, Own: p.CustomWorkers,
		Servers: p.MaxServers, Replace: p.ServerTimeout, Copies: true, Takes: p.Takes,
	}
}

// OutKind says what the driver must do with an [Out].
type OutKind uint8

// The kinds of output.
const (
	ToWorker OutKind = iota
	ToShard
	ToAll     // every shard and worker
	Propose   // replace the job's record, of revision Expect, by Tail, then call Decided
	Recall    // read the job's record and call Recalled
	Enlist    // allot an incarnation to Worker by compare-and-set, then call Enlisted
	NoteLoss  // losses of steps Step… for the metrics
	NoteStep  // a named metric of a step
	NoteEvent // Event, for the history of the job; the driver adds the time
	NoteRound // Round has closed; the driver adds the time
	Note      // Text, for people
)

// Out is something the driver of a coordinator must do.
type Out struct {
	Kind     OutKind
	Worker   string
	Shard    int
	H        wire.Header
	Tail     []byte
	Decision *ledger.Decision // the newest one in the proposed record
	Expect   uint64           // revision; 0: there is no record
	Nonce    uint64
	Step     uint64
	Losses   []float64
	Text     string
	Event    watch.Event
	Round    *watch.Round
}

// Coordinator is the coordinator of one job: a pure state machine that turns joins,
// beats and reports into ordered decisions. At most one proposal is in flight,
// and nothing is announced before its compare-and-set succeeded (C4).
type Coordinator struct {
	cfg      Config
	led      ledger.Follower
	revision uint64 // of the record with the decisions so far
	answer   []byte // the record as it is sent, for answered decisions
	answered uint64
	workers  map[string]*worker
	shards   []shardInfo
	pending  *ledger.Decision
	asked    time.Duration // when pending was proposed
	unstored string        // why the last proposal was not stored; else empty
	writes   storeWrites
	mixed    mixture
	enlist   map[string]bool
	started  time.Duration
	beacon   time.Duration
	awake    time.Duration           // when it last did anything
	order    []*worker               // the workers, by name
	moves    uint64                  // how often somebody came, went or changed
	viewed   uint64                  // moves when the view was last found to be right
	serves   map[ledger.Member][]int // ranks of each member of view servesIn
	holders  map[string]bool         // their names
	servesIn uint64
	cutOff   time.Duration // since when the broker is away; 0: it is there
	joined   time.Duration // when it came back
	before   uint64        // cfg.Reached, until it was told that steps are made again

	listener  roster.Listener
	rest      rest
	servers   *roster.Roster
	placed    ledger.Placement // of the timeline, or as submitted
	reshard   int              // shards that are asked for; 0: as many as before
	uncopied  time.Duration    // since when checkpoints wait for copies that no server makes; 0: none does
	inherited uint64           // decisions that it started with
	former    string           // the node that led then

	stop     stopping
	resume   bool                    // asked to go on after a stop or a halt
	members  *round.Members          // who is in the step that closes next by decision
	learners *learners               // nil without fragments
	from     *ledger.CutID           // where, if somebody said so
	damaged  map[ledger.CutID]string // cuts that cannot be read any more, and why
	halt     string
	lossNext uint64
	outs     []Out
}

// New returns a coordinator that goes on from the job's record, which has the given revision;
// nil: nothing was decided yet.
func New(cfg Config, rec *ledger.Record, revision uint64, now time.Duration) *Coordinator {
	cfg.Phases = max(1, cfg.Phases)
	c := &Coordinator{cfg: cfg, workers: map[string]*worker{}, enlist: map[string]bool{}, started: now, awake: now, damaged: map[ledger.CutID]string{}}
	c.members = round.NewMembers(cfg.Patience, cfg.Cohorts, cfg.Ranks, &c.led.State, nil, now)
	c.led.Keep, c.led.Recent, c.led.Numerics = cfg.Checkpoints, cfg.Recent(), cfg.Submitted
	c.servers, c.listener, c.rest.since = roster.New(now), roster.NewListener(cfg.Echo, now), now
	c.forgetShards()
	c.learners = newLearners(c)
	if rec != nil {
		c.start(rec, revision)
	}
	c.before, c.inherited, c.former = cfg.Reached, c.led.N, c.leader()
	return c
}

// Ledger returns the decisions so far, in sum.
func (c *Coordinator) Ledger() *ledger.State { return &c.led.State }

// take applies a decision that stands; it returns false if it is not the next one.
func (c *Coordinator) take(d *ledger.Decision) bool {
	was, reached := c.led.State, c.reached()
	if d = c.fit(d); !c.led.Apply(d) {
		return false
	}
	switch d.Kind {
	case ledger.Begin:
		c.takeBegin(d)
	case ledger.View, ledger.Open:
		c.takeView(d)
	case ledger.Close:
		c.takeClose(d)
	case ledger.Stop:
		c.takeStop(d)
	case ledger.Lead:
		c.started = c.awake
	case ledger.Halt:
		c.takeHalt()
	case ledger.Cut:
		c.takeCut(d)
	}
	c.members.Decided(d, &was, c.awake)
	if d.Kind == ledger.Open || d.Kind == ledger.Close {
		c.replayStaged()
	}
	c.tell(d, &was, reached)
	return true
}

// fit returns d or, if it is a view of another number of ranks, which no coordinator of this
// job has decided, what it says of those that there are.
func (c *Coordinator) fit(d *ledger.Decision) *ledger.Decision {
	n := c.cfg.Ranks
	if d.Kind != ledger.View && d.Kind != ledger.Open || len(d.Ranks) == n {
		return d
	}
	x := *d
	x.Ranks, x.Out, x.Round = resize(d.Ranks, n), d.Out[:min(len(d.Out), n)], d.Round.First(n)
	return &x
}

// Handle takes one message and releases it.
func (c *Coordinator) Handle(m *wire.Message, now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.wake(now)
	c.listener.Received()
	kind, moves := m.Kind, c.moves
	if m.Job == c.cfg.Job {
		c.stir(kind, now)
		c.handle(m, now)
	}
	m.Release()
	if kind != wire.Beat || c.moves != moves { // nothing follows from a mere heartbeat
		c.decide(now)
	}
	return c.outs
}

func (c *Coordinator) handle(m *wire.Message, now time.Duration) {
	if m.OtherSubmission(c.cfg.Submission) {
		c.refuseOtherSubmission(m)
		return
	}
	if m.Kind == wire.Serving {
		c.fromServer(m, now)
		return
	}
	if !c.Leads() {
		return
	}
	if c.resume && c.led.Timeline > 0 && m.Worker != "" && (m.Kind == wire.Join || m.Kind == wire.AskNews) {
		c.comeAgain(m, now)
		return
	}
	switch m.Kind {
	case wire.Join:
		c.join(m, now)
	case wire.Beat:
		c.beat(m, now)
	case wire.Call, wire.Offered:
		if c.learners != nil {
			c.learners.handle(m, now)
		}
	case wire.Leave:
		c.leave(m)
	case wire.AskNews:
		c.answerNews(m)
	case wire.Bad:
		if h, ok := c.led.Member(int(m.Rank)); ok && h == (ledger.Member{Worker: m.Worker, Incarnation: m.Incarnation}) &&
			m.Timeline == c.led.Timeline && c.halt == "" && !c.led.Halted {
			c.halt = m.Text
		}
	case wire.Metric:
		if w := c.workers[m.Worker]; w != nil && w.inc == m.Incarnation && m.Timeline == c.led.Timeline {
			c.outs = append(c.outs, Out{Kind: NoteStep, Worker: m.Worker, Step: m.Step, Text: m.Text, Losses: []float64{m.Value}})
		}
	default:
		if int(m.Shard) < len(c.shards) {
			c.fromShard(m, &c.shards[m.Shard], now)
		}
	}
}

func (c *Coordinator) header(k wire.Kind) wire.Header {
	return wire.Header{Kind: k, Job: c.cfg.Job, Submission: c.cfg.Submission, Timeline: c.led.Timeline, View: c.led.View}
}

func (c *Coordinator) note(format string, args ...any) {
	c.outs = append(c.outs, Out{Kind: Note, Text: fmt.Sprintf(format, args...)})
}

// Decided says that the proposed record stands now, under a revision, and so does its newest
// decision. 0 means that the attempt failed, or that it is not known: it is made again, after
// [Coordinator.Recalled] has told what stands, if that could be read.
func (c *Coordinator) Decided(revision uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	d := c.pending
	c.pending = nil
	if revision > 0 {
		c.unstored = ""
		if d != nil && c.learn(d) { // else it was recalled before
			c.revision = revision
			c.led.NoteCurrent() // the number was free: nobody knows more
		}
	}
	c.decide(now)
	return c.outs
}

// Unstored hears why decisions are not stored at present. Everybody is told: a
// checkpoint that cannot be recorded is not worth taking. The next decision that
// stands ends it.
func (c *Coordinator) Unstored(why string) { c.unstored = why }

// Tick does what is due at now. Call it every 50 ms or so.
func (c *Coordinator) Tick(now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.wake(now)
	if c.tickRest(now) {
		return c.outs
	}
	if !c.Leads() {
		c.decide(now)
		return c.outs
	}
	for _, w := range c.order {
		if w.alive && c.timedOut(w, now) {
			w.alive = false
			c.moves++
			c.note("worker %s is silent for %v and counts as lost", w.name, (now - w.seen).Round(time.Millisecond))
		}
	}
	c.forget(now)
	c.observeStore(now)
	if now-c.beacon >= 200*time.Millisecond || c.beacon == 0 {
		c.sendBeacon(now)
	}
	c.hearServers(now)
	c.moveAway(now)
	c.standStill(now)
	c.askHold(now)
	c.decide(now)
	return c.outs
}

// sendBeacon tells all processes the number of the newest decision, and what they should warn of.
func (c *Coordinator) sendBeacon(now time.Duration) {
	c.beacon = now
	h := c.header(wire.News)
	if h.Seq, h.Text = c.led.N, c.trouble(); c.unstored == "" && h.Text != "" {
		h.Code = wire.ErrBusy // of a disk, not of the authority: shards go on taking checkpoints
	}
	h.Same = c.sameData()
	c.outs = append(c.outs, Out{Kind: ToAll, H: h})
}
