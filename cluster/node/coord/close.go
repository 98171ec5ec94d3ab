package coord

import (
	"cmp"
	"slices"
	"time"

	"tributary/ledger"
	"tributary/round"
)

// replayStaged counts toward the quorum the contributions that were staged before the step opened: late ones and, with
// staleness, early ones.
func (c *Coordinator) replayStaged() {
	for rank := range c.cfg.Ranks {
		c.arrived(rank, c.awake)
	}
}

// arrived counts rank's contribution toward the quorum of the open step, if every shard has received all of it from the
// rank's current worker. A federated client that has answered without an update does not count.
func (c *Coordinator) arrived(rank int, now time.Duration) {
	if !c.members.IsOpen() {
		return
	}
	at := stagedAt{rank, c.led.Next}
	m, ok := c.led.Member(rank)
	for i := range c.shards.all {
		if !ok || !c.led.In(rank) || c.shards.all[i].staged[at].by != m {
			return
		}
	}
	why := c.shards.all[0].staged[at].failure()
	if why == "" || !c.members.Draws() {
		c.members.Arrive(rank, now)
		return
	}
	c.members.Fail(rank, why, now)
	if why == round.TooManyExamples {
		c.haltForExamples(m.Worker)
	}
}

// dueClose returns the decision that closes or aborts the open step or round, or nil if the straggler policy is still
// waiting.
func (c *Coordinator) dueClose(now time.Duration) *ledger.Decision {
	if c.learners != nil {
		return c.learners.dueClose(now)
	}
	t := c.led.Next
	if c.cfg.Closing.Who != round.Decided || !c.members.IsOpen() || c.stop.ends(t) {
		return nil
	}
	if d := c.clients.dueVoid(); d != nil {
		return d
	}
	switch c.members.Due(now) {
	case round.Closes:
		if c.clients.delaysClose() {
			return nil
		}
		d := c.members.Close(c.shards.pulled)
		if c.shards.lackNoise(d) {
			return nil
		}
		if c.clients != nil {
			d.Evaluators = c.clients.evaluators(t)
			d.Steered = c.cfg.Steered
		}
		if c.members.Draws() {
			return c.closeOrHalt(d)
		}
		return d
	case round.Fails:
		if c.members.TooManyFailed() || c.allHere() {
			return c.abortOrHalt()
		}
	}
	return nil
}

// allHere reports whether every shard and live worker has sent a message since the round's deadline, which means that
// the round timed out because of its clients. Otherwise the round waits until the silent process returns or counts as
// lost. A silent registered client is itself the cause, so the round does not wait for it.
func (c *Coordinator) allHere() bool {
	up, _ := c.members.At()
	return !slices.ContainsFunc(c.shards.all, func(s shardInfo) bool { return s.seen < up }) &&
		(c.cfg.HasRegisteredClients() || !slices.ContainsFunc(c.workers.order, func(w *worker) bool { return w.alive && w.seen < up }))
}

// applyClose updates the coordinator's state after d has closed a step, and drops that step's staged contributions.
func (c *Coordinator) applyClose(d *ledger.Decision) {
	if c.learners != nil {
		c.learners.applyClose(d)
	}
	if c.led.Round != nil && c.clients != nil {
		c.clients.applyClose(d, c.outcomes(d))
	} else if c.led.Round != nil {
		c.output(Out{Kind: NoteRound, Round: c.outcomes(d)})
	}
	c.stop.applyClose(d)
	c.shards.dropStaged(func(x stagedAt) bool { return x.step <= d.Step })
}

// dueCount returns a decision that lets the shards accumulate the updates received so far, or nil. It applies to jobs
// whose rounds do not fit into memory, and frees room for further uploads.
func (c *Coordinator) dueCount() *ledger.Decision {
	if c.cfg.Tickets == 0 || !c.led.Open || c.stop.ends(c.led.Next) {
		return nil
	}
	return c.members.Count(c.shards.pulled)
}

// restoreMembers starts over from a stored record, which is nil if nothing has been decided.
func (c *Coordinator) restoreMembers(rec *ledger.Record) {
	expected := cmp.Or(rec, &ledger.Record{}).Expected
	c.members = round.NewMembers(c.cfg.Patience, c.cfg.Cohorts, c.cfg.Ranks, &c.led.State, expected, c.awake)
}

// forgetTimes discards what replaying another coordinator's decision has measured.
func (c *Coordinator) forgetTimes() { c.members.Forget() }

// applyToRound tells the straggler policy about decision d. was is the state before it.
func (c *Coordinator) applyToRound(d *ledger.Decision, was *ledger.State) {
	c.members.Decided(d, was, c.awake)
	if d.Kind == ledger.Open || d.Kind == ledger.Close {
		c.replayStaged()
	}
}

// markLost stops waiting for the client at rank in the open round.
func (c *Coordinator) markLost(rank int) { c.members.Lose(rank) }

// markBack waits again for a client that was lost, and counts its update if the shards have it.
func (c *Coordinator) markBack(rank int, now time.Duration) {
	c.members.Ask(rank, now)
	c.arrived(rank, now)
}
