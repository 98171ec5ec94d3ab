// Package coord implements a job's coordinator, which tracks the job's workers and servers and makes its ordered
// decisions: rank assignments, timelines, checkpoints, rounds and stops.
package coord

import (
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
)

// Coordinator is the coordinator of one job: a pure state machine that turns joins, heartbeats and reports into ordered
// decisions. At most one proposal is in flight, and no decision is announced before its compare-and-set has succeeded
// (C4).
//
// Its state is divided among parts. A part assigns only its own fields, and uses only the parts listed before it. The
// coordinator passes each input to the parts that it concerns, and asks them in order for the next decision.
type Coordinator struct {
	core
	store     *proposals
	workers   *workerSet
	shards    *shardReports
	placement *placement
	stop      *stopping
	timed     *timedCheckpoints
	handovers *handovers
	recovery  *recovery
	rounds    *roundState
	clients   *clients  // nil without registered clients
	learners  *learners // nil without fragments
	report    *reporter

	beacon      time.Duration // when the last heartbeat was sent
	hiddenCause string        // see [reporter.hiddenCause], as of the last beacon
	idle        idleState
}

// New returns a coordinator that continues from the job's record, which the store holds at the given revision. rec is
// nil if nothing has been decided yet.
func New(cfg Config, rec *ledger.Record, revision uint64, now time.Duration) *Coordinator {
	c := &Coordinator{core: newCore(cfg, now), idle: idleState{since: now}}
	c.store = &proposals{core: &c.core, checked: now}
	c.workers = newWorkerSet(&c.core)
	c.shards = &shardReports{core: &c.core}
	c.placement = newPlacement(&c.core, c.store, c.shards)
	c.stop = &stopping{core: &c.core, store: c.store, shards: c.shards, placement: c.placement}
	c.timed = &timedCheckpoints{core: &c.core, shards: c.shards, placement: c.placement, stop: c.stop}
	c.handovers = &handovers{core: &c.core, shards: c.shards, placement: c.placement, stop: c.stop, timed: c.timed}
	c.recovery = newRecovery(&c.core, c.workers, c.shards, c.placement, c.stop)
	c.rounds = &roundState{core: &c.core, workers: c.workers, shards: c.shards, stop: c.stop}
	if cfg.HasRegisteredClients() {
		c.clients = &clients{core: &c.core, store: c.store, workers: c.workers, shards: c.shards, placement: c.placement,
			stop: c.stop, rounds: c.rounds}
	}
	if cfg.Closing.Fragments > 0 {
		c.learners = newLearners(&c.core, c.workers, c.stop)
	}
	c.report = &reporter{core: &c.core, store: c.store, workers: c.workers, shards: c.shards, placement: c.placement,
		stop: c.stop, timed: c.timed, recovery: c.recovery, rounds: c.rounds, clients: c.clients, learners: c.learners}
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

// Leads reports whether the decisions name this coordinator's node as the leader. Until they do, it is a candidate that
// only proposes itself as leader.
func (c *Coordinator) Leads() bool { return c.leads() }

// Deposed reports whether another coordinator leads and has made a decision since this one started. The driver then
// shuts this one down.
func (c *Coordinator) Deposed() bool { return c.store.deposed() }

// HasWorkers reports whether some worker is alive.
func (c *Coordinator) HasWorkers() bool { return c.workers.anyAlive() }

// Unheard returns the names of the servers that run primaries or backups and have sent no recent heartbeat.
func (c *Coordinator) Unheard(now time.Duration) (nodes []string) { return c.placement.unheard(now) }

// Needed reports whether the coordinator still has work to do, other than reporting the status of a finished job.
func (c *Coordinator) Needed() bool {
	if !c.led.Finished || c.led.Halted || c.recovery.resume || c.store.pending != nil || len(c.recovery.damaged) > 0 {
		return true
	}
	replaces := c.cfg.Replace > 0 && len(c.placement.unheard(c.awake)) > 0
	return !c.Leads() || replaces || c.placement.broken(c.awake) || c.shards.blockedOnDisk()
}

// Status returns the job's status at now, including what is blocking it.
func (c *Coordinator) Status(now time.Duration) watch.Status { return c.report.status(now) }

// Progress returns the number of updates that all shards have made, and the job's state. It is much cheaper than
// [Coordinator.Status].
func (c *Coordinator) Progress() (step uint64, state watch.State) { return c.report.progress() }

// Connected tells the coordinator whether it is connected to the broker. While it is not, silent peers do not time out.
func (c *Coordinator) Connected(ok bool, now time.Duration) {
	switch {
	case !ok && c.disconnectedAt == 0:
		c.disconnectedAt = max(now, 1)
	case ok && c.disconnectedAt != 0:
		c.disconnectedAt = 0
		c.joined = now
	}
}

// Unstored tells the coordinator why the store currently rejects its decisions. The reason is broadcast, so that shards
// skip checkpoints that could not be recorded. The next committed decision clears it.
func (c *Coordinator) Unstored(why string) { c.store.setUnstored(why) }

// Unsendable halts the job because a message of the coordinator can never be sent.
func (c *Coordinator) Unsendable(why error, now time.Duration) []Out {
	c.outs = c.outs[:0]
	if c.requestHalt(fmt.Sprintf("the coordinator has a message that can never be sent: %v", why)) {
		c.decide(now)
	}
	return c.outs
}

// Mixed notifies the coordinator that a server's version cannot share a timeline with this server's; why says which one
// to upgrade. The condition ends with that server's first heartbeat, or with a timeline that excludes it.
func (c *Coordinator) Mixed(server string, why error, now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.placement.noteMixed(server, why, now)
	return c.outs
}

// Enlisted gives the coordinator the result of an [Enlist]: the incarnation number that the store allocated to the
// joining worker. 0 means that the write failed, and the worker will ask again.
func (c *Coordinator) Enlisted(name string, nonce, inc uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	if inc != 0 {
		c.store.setUnstored("")
	} else if c.store.unstored != "" {
		c.turnAway(name, nonce, wire.ErrBusy, 500, "waiting to join: "+c.store.unstored)
	}
	if c.workers.admit(name, nonce, inc, now) {
		c.decide(now)
	}
	return c.outs
}

// Tick advances the clock to now and returns the actions that are due. Call it about every 50 ms.
func (c *Coordinator) Tick(now time.Duration) []Out {
	c.outs = c.outs[:0]
	c.wake(now)
	c.placement.doubtServers()
	if c.tickIdle(now) {
		return c.outs
	}
	if !c.Leads() {
		c.decide(now)
		return c.outs
	}
	c.workers.expire(now)
	c.workers.forget(now)
	c.workers.forgetBrokers(now)
	if c.clients != nil {
		c.clients.tick(now)
	}
	c.store.observe(c.workers.incarnations(), len(c.workers.enlist) > 0, now)
	// The interval grows with the workers, because the broker writes each heartbeat to all of them.
	interval := time.Duration(min(max(250, len(c.workers.order)), 400)) * time.Millisecond
	if now/interval != c.beacon/interval || c.beacon == 0 { // The receivers' own timers wake them at these times.
		c.sendBeacon(now)
	}
	if c.disconnectedAt == 0 && c.active() && c.stop.jobState() != watch.Stopped {
		c.report.emitServerChanges(c.shards.updateSilent(now))
	}
	c.placement.timeUnfit(c.active() && c.recovery.rollbackObstacle() == "", now)
	c.stop.moveAway(now)
	c.handovers.tick(c.deserted(now), now)
	c.repair(nil, now)
	c.stop.requestAtBudget(now)
	c.stop.requestWhenFull(now)
	if c.timed.tick(now) {
		c.sendBeacon(now)
	}
	c.stop.requestInPlace(c.deserted(now), now)
	if c.Needed() { // The shards of a finished job may be idle.
		c.stop.askHold(now)
	}
	c.decide(now)
	c.store.recheck(now)
	return c.outs
}

// wake starts a call by advancing the clock to now. It extends every timeout by the time in which the coordinator could
// not receive from its peers.
func (c *Coordinator) wake(now time.Duration) {
	if c.disconnectedAt != 0 {
		c.placement.endCopyWait()
	}
	excused := c.advance(c.idle.entered, now)
	if excused == 0 {
		return
	}
	c.workers.delay(excused)
	c.shards.delay(excused)
	c.placement.delay(excused)
	c.stop.delay(excused)
	c.handovers.delay(excused)
	c.rounds.delay(excused)
	c.clients.delay(excused)
	c.learners.delay(excused)
	c.idle.delay(excused, now)
}

// sendBeacon broadcasts the coordinator's heartbeat, which carries the number of the newest decision, the step of a
// timed checkpoint, the digest of the live servers and any warnings.
func (c *Coordinator) sendBeacon(now time.Duration) {
	c.beacon = now
	c.hiddenCause = c.report.hiddenCause(now)
	h := c.header(wire.News)
	h.Seq = c.led.N
	h.Text = c.report.trouble()
	if c.store.unstored == "" && h.Text != "" {
		h.Code = wire.ErrBusy // the problem is a disk, not the store, so shards keep taking checkpoints
	}
	h.Same = c.shards.sameData()
	h.Excess = c.shards.excess()
	h.Step = c.timed.named
	if c.store.pending == nil && c.delaysRanks(now) {
		wire.Reassignment{Step: c.handovers.nextStep()}.Put(&h)
	}
	c.workers.sharedBroker().Put(&h)
	c.placement.servers.Digest(now).Put(&h)
	c.output(Out{Kind: ToAll, H: h})
}

// repair starts a move if only that would give more shards a backup. closed is the decision that has just committed a step,
// or nil at a tick. If workers keep a compression residual, the move starts only when a regular checkpoint follows that
// step, because no other checkpoint holds the residuals. It does not wait for workers that are absent or hang.
func (c *Coordinator) repair(closed *ledger.Decision, now time.Duration) {
	due := closed == nil
	keepsResiduals := c.cfg.Push.Feedback() && !c.deserted(now) && now-c.shards.lastAdvance() <= c.cfg.RepairPatience
	if keepsResiduals {
		due = closed != nil && protocol.SendsResidual(closed.Step, 0, c.cfg.CutEvery)
	}
	if due && c.stop.needsRepair() && !c.handovers.expected(now) && c.placement.repairObstacle(now) == "" {
		c.stop.requestRepair(now)
	}
}

// deserted reports whether the next step needs a rank that has no live worker and cannot be reassigned.
func (c *Coordinator) deserted(now time.Duration) bool {
	switch {
	case now-c.started < min(2*c.cfg.WorkerTimeout, longestSettling):
		return false
	case c.clients != nil:
		return c.clients.lacksClients(now)
	case c.cfg.OnLoss != protocol.Wait:
		return !c.HasWorkers()
	}
	for r, m := range c.led.Ranks {
		if w := c.workers.byName[m.Worker]; c.led.In(r) && (w == nil || !w.alive) {
			return true
		}
	}
	return false
}
