package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/server/roster"
)

// recallAgain is how long the coordinator waits for a read of the job's record before it requests it again.
const recallAgain = time.Second

// decide proposes the first decision that is due, if none is in flight.
func (c *Coordinator) decide(now time.Duration) {
	if c.store.pending != nil || c.outdated(now) {
		return
	}
	d := c.due(now)
	if d == nil {
		// A previous coordinator, or one that does not know that it was replaced, may have made further decisions.
		if c.led.Ask(now, recallAgain) > 0 {
			c.output(Out{Kind: Recall})
		}
		return
	}
	d.Anew = c.cfg.Anew && d.Kind == ledger.View
	c.store.propose(d, c.record(d), now)
	c.stop.noteProposal(d)
}

// due returns the next decision that the current state requires, or nil. The order of the checks matters: a new
// timeline takes precedence over any decision that would act on the old one.
func (c *Coordinator) due(now time.Duration) *ledger.Decision {
	if !c.Leads() {
		return c.store.dueLead()
	}
	if d := c.recovery.dueCharge(); d != nil {
		return d
	}
	if d := c.clients.dueRemove(); d != nil {
		return d
	}
	if c.led.Halted && !c.recovery.resume {
		return c.recovery.dueWhileHalted(now)
	}
	if d := c.recovery.dueHalt(); d != nil {
		return d
	}
	if c.led.Timeline == 0 {
		if d := c.stop.due(); d != nil || c.led.Stopped && !c.recovery.resume {
			return d
		}
		return c.dueStart(now)
	}
	// A finished job also gets a new timeline when a server is lost, so that its model stays readable.
	if d := c.recovery.dueTimeline(now); d != nil || c.led.Finished {
		return d
	}
	if d := c.placement.dueFailover(now); d != nil {
		return d
	}
	if d := c.dueView(now); d != nil {
		return d
	}
	if d := c.clients.dueSteer(now); d != nil {
		return d
	}
	if d := c.dueCheckpoint(now); d != nil {
		return d
	}
	if d := c.stop.due(); d != nil {
		return d
	}
	if d := c.handovers.due(now); d != nil {
		return d
	}
	if d := c.dueClose(now); d != nil {
		return d
	}
	if d := c.rounds.dueCount(); d != nil {
		return d
	}
	if d := c.dueOpen(now); d != nil {
		return d
	}
	return c.stop.dueFence()
}

// dueStart returns the next decision that starts a job: the first rank assignment, and then the first timeline. It
// returns nil while it waits for workers or servers, and a halt if no worker came within the start timeout.
func (c *Coordinator) dueStart(now time.Duration) *ledger.Decision {
	if c.clients != nil {
		return c.clients.dueStart(now)
	}
	patient := now-c.started < c.cfg.StartTimeout || c.cfg.StartTimeout == 0
	if patient && len(c.workers.order) < c.cfg.Workers {
		return nil
	}
	alive := c.workers.alive()
	if patient && len(alive) < c.cfg.Workers {
		return nil
	}
	if len(alive) == 0 {
		return &ledger.Decision{Kind: ledger.Halt, Reason: fmt.Sprintf("no worker came within %v", c.cfg.StartTimeout)}
	}
	if c.led.View == 0 {
		ranks, out := c.workers.assign(make([]ledger.Member, c.cfg.Ranks), alive)
		return &ledger.Decision{Kind: ledger.View, View: 1, Ranks: ranks, Out: out}
	}
	return c.placement.beginFirst(now)
}

func (c *Coordinator) dueView(now time.Duration) *ledger.Decision {
	if c.clients != nil {
		return c.clients.dueChange(now)
	}
	if c.workers.viewed == c.workers.moves || c.delaysRanks(now) || c.stop.expectsSpread(now) && c.workers.allServed() {
		return nil
	}
	alive := c.workers.alive()
	if c.gathers(alive, now) {
		return nil
	}
	if c.cfg.Privacy != nil {
		return c.workers.duePrivateView(alive)
	}
	if c.rounds.members.Draws() && !c.workers.orphans(alive) { // a new worker takes part in the next round
		c.workers.markViewed()
		return nil
	}
	ranks, out := c.workers.reassign(alive, c.shards.lowest())
	if len(alive) == 0 || slices.Equal(ranks, c.led.Ranks) && slices.Equal(out, c.led.Out) {
		c.workers.markViewed()
		return nil
	}
	c.workers.markDelayed(now)
	if c.delaysRanks(now) {
		return nil
	}
	return &ledger.Decision{Kind: ledger.View, View: c.led.View + 1, Ranks: ranks, Out: out}
}

// delaysRanks reports whether a further worker gets its ranks only before the next step.
func (c *Coordinator) delaysRanks(now time.Duration) bool {
	return c.workers.delayed == c.workers.moves && c.handovers.isMidStep(c.workers.delayedAt, now) && c.workers.allServed()
}

// gathers reports whether this coordinator has just started and is still waiting for unknown workers to report, before
// it reassigns their ranks.
func (c *Coordinator) gathers(alive []ledger.Member, now time.Duration) bool {
	if c.learners != nil {
		return c.learners.gathers(now)
	}
	unmet := func(m ledger.Member) bool { return m.Worker != "" && c.workers.byName[m.Worker] == nil }
	if c.takesOver(alive) {
		return c.awaitsUnmet(now) && slices.ContainsFunc(c.led.Ranks, unmet)
	}
	since := now - c.started
	awaitsMore := len(alive) < c.cfg.Workers && since < 2*c.cfg.WorkerTimeout
	return awaitsMore || since < c.cfg.WorkerTimeout && slices.ContainsFunc(c.led.Ranks, unmet)
}

// takesOver reports whether this coordinator replaces one that fell silent or left while the job's workers kept running.
// These send heartbeats already, unlike workers that start together with their coordinator.
func (c *Coordinator) takesOver(alive []ledger.Member) bool {
	hasRanks := func(m ledger.Member) bool { return c.ranksOf()[m] != nil }
	former := c.placement.servers.Get(c.store.former)
	hasLeft := former != nil && former.Is(roster.Leaving)
	return (c.cfg.Silent > heardWithin || hasLeft) && !c.resumed && slices.ContainsFunc(alive, hasRanks)
}

// awaitsUnmet reports whether a coordinator that takes over still waits for the workers that it has not heard. Their
// timeout runs since its predecessor fell silent, but they get at least half of it to reach this coordinator.
func (c *Coordinator) awaitsUnmet(now time.Duration) bool {
	timeout := c.cfg.WorkerTimeout
	return now-c.started < timeout/2 || now-c.vacantSince < timeout || c.workers.awaitsMovers(now)
}

// dueCheckpoint returns a decision that records a checkpoint which every shard has saved, or nil. After the final
// checkpoint it returns the decision that finishes the job.
func (c *Coordinator) dueCheckpoint(now time.Duration) *ledger.Decision {
	if d := c.stop.dueFinish(); d != nil {
		return d
	}
	delayed := func(id ledger.CheckpointID) bool { return c.clients.delaysCheckpoint(id.Step) }
	return c.timed.dueCheckpoint(slices.DeleteFunc(c.shards.recordable(), delayed), now)
}

// dueClose returns the decision that closes or aborts the open step or round, or nil if the straggler policy is still
// waiting.
func (c *Coordinator) dueClose(now time.Duration) *ledger.Decision {
	if c.learners != nil {
		return c.learners.dueClose(now)
	}
	t := c.led.Next
	if c.cfg.Closing.Who != round.Decided || !c.rounds.members.IsOpen() || c.stop.ends(t) {
		return nil
	}
	if d := c.clients.dueVoid(); d != nil {
		return d
	}
	switch c.rounds.members.Due(now) {
	case round.Closes:
		if c.clients.delaysClose() || c.clients.awaitCheckpoint(now) {
			return nil
		}
		d := c.rounds.members.Close(c.shards.pulled)
		if c.shards.lackNoise(d) {
			return nil
		}
		if c.clients != nil {
			d.Evaluators = c.clients.evaluators(t)
			d.Steered = c.cfg.Steered
		}
		if c.rounds.members.Draws() {
			return c.rounds.closeOrHalt(d)
		}
		return d
	case round.Fails:
		if c.clients.awaitsLost(now) || c.shards.blockedOnDisk() { // A shard that waits for its disk takes no updates.
			return nil
		}
		if c.rounds.members.TooManyFailed() || c.rounds.allHere() {
			return c.rounds.abortOrHalt()
		}
	}
	return nil
}

// dueOpen returns the decision that opens the next federated round, or nil if none can open now. The decision gives
// each sampled client a rank and assigns the ranks to live workers.
func (c *Coordinator) dueOpen(now time.Duration) *ledger.Decision {
	t := c.led.Next
	if !c.rounds.members.Draws() || c.led.Open || c.stop.ends(t) || c.shards.loading() {
		return nil
	}
	if c.clients != nil {
		return c.clients.dueOpen(now)
	}
	alive := c.workers.alive()
	if len(alive) == 0 || c.gathers(alive, now) {
		return nil
	}
	if c.cfg.Privacy != nil {
		return c.rounds.duePrivateOpen(alive)
	}
	d := c.rounds.members.Opening()
	d.Ranks = AssignRound(t/c.cfg.Phases+d.Round.Try, c.led.Ranks, alive, d.Round.Lags)
	return d
}
