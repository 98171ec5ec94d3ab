// Package coord implements a job's coordinator, which tracks the job's workers and servers and makes its ordered
// decisions: rank assignments, timelines, checkpoints, rounds and stops.
package coord

import (
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/privacy"
	"tributary/protocol"
	"tributary/round"
	"tributary/watch"
)

// Config describes the job and the node that a [Coordinator] runs for.
type Config struct {
	protocol.Terms
	Workers       int                   // number of workers to wait for before the first step
	Numerics      int                   // this program's version of the job's arithmetic
	Submitted     int                   // the same version for the program that submitted the job
	Patience      round.StragglerPolicy // straggler policy for steps that are closed by decision
	Cohorts       round.Cohorts         // how rounds sample clients; with zero Places, every step includes every rank
	OnLoss        protocol.OnLoss
	Needed        []int         // ranks without which no step closes, even where others may be missing
	WorkerTimeout time.Duration // silence after which a worker counts as lost
	StartTimeout  time.Duration // longest wait for workers before the first step
	Spec          []byte        // the job as JSON, sent to workers that join
	Amendments    int           // number of changes to that job; only the status reports it
	Nonce         uint64        // identifies this process after an ambiguous compare-and-set
	Secret        privacy.Key   // from which a private job samples its clients; it must never leave the process
	Reached       uint64        // steps completed before this coordinator started; used only in messages
	Node          string        // where this coordinator runs
	Own           bool          // the workers are the user's own programs; affects only messages
	Owners        []string      // the node of each shard when the job was submitted
	Leader        string        // the node of the first coordinator; empty: Node
	Silent        time.Duration // time since the last heartbeat of the previous coordinator's server
	Servers       int           // maximum number of servers that hold shards; 0: all
	Replace       time.Duration // silence after which a server counts as lost; 0: never
	Backups       bool          // every shard gets a backup, as far as the servers have room
	Failover      time.Duration // with Backups, the silence after which a server's replicas are given up
	Copies        bool          // a checkpoint is recorded when two servers have every part
	Echo          bool          // it receives its own server's heartbeats, see [roster.Listener]
	RestAfter     time.Duration // how long a stopped or halted job must have no work before it goes idle; 0: never
	// Takes returns the bytes of memory that a server needs to hold held of the job's shards. If it is nil, memory is
	// not considered.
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
		Servers: p.MaxServers, Replace: p.ServerTimeout, Copies: true, Takes: p.Takes, Backups: p.Backups, Failover: p.FailoverTimeout,
	}
}

// OutKind identifies the action that an [Out] requests from the driver, the code that does a coordinator's I/O.
type OutKind uint8

// The kinds of output.
const (
	ToWorker OutKind = iota
	ToShard
	ToAll     // send to every shard and worker
	Propose   // replace the job's record, of revision Expect, by Tail, then call Decided
	Recall    // read the job's record and call Recalled
	Enlist    // allot an incarnation to Worker by compare-and-set, then call Enlisted
	NoteLoss  // record Losses, of the steps from Step on, in the metrics
	NoteStep  // record the metric named Text for Step
	NoteEvent // add Event to the job's history; the driver adds the time
	NoteRound // Round has closed; the driver adds the time
	Note      // log Text
)

// Out is an action that the coordinator requests from its driver. Kind determines which fields are set.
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

// Coordinator is the coordinator of one job: a pure state machine that turns joins, heartbeats and reports into ordered
// decisions. At most one proposal is in flight, and no decision is announced before its compare-and-set has succeeded
// (C4).
type Coordinator struct {
	core
	store     *proposals
	workers   *workerSet
	shards    *shardReports
	placement *placement
	stop      *stopping
	recovery  *recovery
	rounds    *roundState
	clients   *clients  // nil without registered clients
	learners  *learners // nil without fragments

	beacon time.Duration

	idle idleState
}

// New returns a coordinator that continues from the job's record, which the store holds at the given revision. rec is
// nil if nothing has been decided yet.
func New(cfg Config, rec *ledger.Record, revision uint64, now time.Duration) *Coordinator {
	c := &Coordinator{core: newCore(cfg, now), idle: idleState{since: now}}
	c.store = &proposals{core: &c.core}
	c.workers = newWorkerSet(&c.core)
	c.shards = &shardReports{core: &c.core}
	c.placement = newPlacement(&c.core, c.store, c.shards)
	c.stop = &stopping{core: &c.core, store: c.store, shards: c.shards, placement: c.placement}
	c.recovery = newRecovery(&c.core, c.shards, c.placement, c.stop)
	c.rounds = &roundState{core: &c.core, workers: c.workers, shards: c.shards, stop: c.stop}
	if cfg.HasRegisteredClients() {
		c.clients = &clients{core: &c.core, store: c.store, workers: c.workers, shards: c.shards, placement: c.placement,
			stop: c.stop, rounds: c.rounds}
	}
	if cfg.Closing.Fragments > 0 {
		c.learners = newLearners(&c.core, c.workers, c.stop)
	}
	c.rounds.restore(nil)
	c.resetTimeline()
	if rec != nil {
		c.start(rec, revision)
	}
	c.shards.inherit()
	c.store.inherit()
	return c
}

// Ledger returns the job's state after all decisions that the coordinator has applied.
func (c *Coordinator) Ledger() *ledger.State { return &c.led.State }

// apply applies a committed decision to the coordinator's state. It returns false if d is not the next decision in
// order.
func (c *Coordinator) apply(d *ledger.Decision) bool {
	was, reached := c.led.State, c.shards.unsavedTo()
	d = c.fit(d)
	if !c.led.Apply(d) {
		return false
	}
	switch d.Kind {
	case ledger.Begin:
		c.applyBegin(d)
	case ledger.View, ledger.Open:
		c.applyView(d)
	case ledger.Close:
		c.applyClose(d)
	case ledger.Stop:
		c.stop.applyStop(d)
	case ledger.Failover:
		c.shards.applyFailover()
		c.placement.applyFailover(d)
		c.stop.resendHold() // The old primaries may not have passed on a hold.
	case ledger.Finish:
		c.placement.adopt() // without its backups
	case ledger.Lead:
		c.restartWaits(c.awake)
	case ledger.Halt:
		c.applyHalt()
	case ledger.Checkpoint:
		c.shards.applyCheckpoint(d)
	}
	c.rounds.apply(d, &was)
	c.emitEvents(d, &was, reached)
	return true
}

// Handle processes one message, releases it, and returns the resulting actions.
func (c *Coordinator) Handle(m *wire.Message, now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.wake(now)
	c.listener.Received()
	kind, moves := m.Kind, c.workers.moves
	if m.Job == c.cfg.Job {
		c.noteActivity(kind, now)
		c.handle(m, now)
	}
	m.Release()
	if kind != wire.Beat || c.workers.moves != moves { // a heartbeat that changes nothing needs no decision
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
		c.placement.handleBeat(m, now)
		return
	}
	if !c.Leads() {
		return
	}
	joins := m.Worker != "" && (m.Kind == wire.Join || m.Kind == wire.AskNews)
	if joins && c.recovery.resume && c.led.Timeline > 0 {
		c.deferJoin(m, now)
		return
	}
	switch m.Kind {
	case wire.Join:
		c.workers.join(m, now)
	case wire.Beat:
		c.handleBeat(m, now)
		c.workers.observeNodes(m)
	case wire.Call, wire.Offered:
		if c.learners != nil {
			c.learners.handle(m, now)
		}
	case wire.Answer:
		if c.clients != nil {
			c.clients.handleAnswer(m)
		}
	case wire.Leave:
		c.workers.leave(m)
	case wire.AskNews:
		c.store.sendDecisions(m, c.record)
	case wire.Bad:
		c.handleBad(m)
	case wire.Metric:
		c.handleMetric(m)
	default:
		if int(m.Shard) < len(c.shards.all) {
			c.handleShard(m, now)
		}
	}
}

// handleBad halts the job if the worker of a rank reports that it cannot compute a usable gradient.
func (c *Coordinator) handleBad(m *wire.Message) {
	if c.clients != nil && c.cfg.NullBad {
		return // One site must not halt the job. It leaves, and then counts as failed.
	}
	holder, assigned := c.led.Member(int(m.Rank))
	if assigned && holder == sender(m) && m.Timeline == c.led.Timeline {
		c.requestHalt(m.Text)
	}
}

// handleMetric records a value that a worker has measured.
func (c *Coordinator) handleMetric(m *wire.Message) {
	if c.clients != nil && c.cfg.Privacy != nil {
		return // A client's metric has no noise.
	}
	if c.workers.knowsSender(m) && m.Timeline == c.led.Timeline {
		c.output(Out{Kind: NoteStep, Worker: m.Worker, Step: m.Step, Text: m.Text, Losses: []float64{m.Value}})
	}
}

// Decided gives the coordinator the result of a [Propose]: the revision at which the record, with its newest decision,
// was committed. Revision 0 means that the write failed or its outcome is unknown. The coordinator then proposes again,
// so the driver should first pass the stored record to [Coordinator.Recalled] if it can read it.
func (c *Coordinator) Decided(revision uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	d := c.store.settle(revision > 0)
	if revision > 0 && d != nil && c.learn(d) { // It may already have been learned from the store.
		c.store.setRevision(revision)
		c.led.NoteCurrent() // the number was unused, so no later decision exists
		if d.Kind == ledger.Close {
			c.repair(d, now)
		}
	}
	c.decide(now)
	return c.outs
}

// Unstored tells the coordinator why the store currently rejects its decisions. The reason is broadcast, so that shards
// skip checkpoints that could not be recorded. The next committed decision clears it.
func (c *Coordinator) Unstored(why string) { c.store.setUnstored(why) }

// Tick advances the clock to now and returns the actions that are due. Call it about every 50 ms.
func (c *Coordinator) Tick(now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.wake(now)
	if c.tickIdle(now) {
		return c.outs
	}
	if !c.Leads() {
		c.decide(now)
		return c.outs
	}
	c.workers.expire(now)
	c.workers.forget(now)
	if c.clients != nil {
		c.clients.tick(now)
	}
	c.store.observe(c.workers.incarnations(), len(c.workers.enlist) > 0, now)
	// The interval grows with the workers, because the broker writes each heartbeat to all of them.
	interval := time.Duration(min(max(200, len(c.workers.order)), 400)) * time.Millisecond
	if now-c.beacon >= interval || c.beacon == 0 {
		c.sendBeacon(now)
	}
	if c.disconnectedAt == 0 && c.active() && c.stop.jobState() != watch.Stopped {
		c.emitServerChanges(c.shards.updateSilent(now))
	}
	c.stop.moveAway(now)
	c.repair(nil, now)
	c.stop.requestAtBudget(now)
	c.stop.requestWhenFull(now)
	c.stop.requestInPlace(c.deserted(now), now)
	if c.Needed() { // The shards of a finished job may be idle.
		c.stop.askHold(now)
	}
	c.decide(now)
	return c.outs
}

// sendBeacon broadcasts the coordinator's heartbeat, which carries the number of the newest decision and any warnings.
func (c *Coordinator) sendBeacon(now time.Duration) {
	c.beacon = now
	h := c.header(wire.News)
	h.Seq = c.led.N
	h.Text = c.trouble()
	if c.store.unstored == "" && h.Text != "" {
		h.Code = wire.ErrBusy // the problem is a disk, not the store, so shards keep taking checkpoints
	}
	h.Same = c.shards.sameData()
	c.output(Out{Kind: ToAll, H: h})
}
