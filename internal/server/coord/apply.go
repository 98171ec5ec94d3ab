package coord

import (
	"fmt"
	"time"

	"tributary/internal/core/ledger"
)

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
		if d.IsHandover() {
			c.stop.askHold(now) // The other shards continue at once.
		}
	}
	c.decide(now)
	return c.outs
}

// Recalled gives the coordinator the job's current record from the store, with its revision. The driver calls it after
// a [Recall] or a [Recheck], and when the outcome of a proposal is unknown. rec is nil if there is no record.
func (c *Coordinator) Recalled(rec *ledger.Record, revision uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	switch last := c.led.N; {
	case rec == nil || rec.Last == nil || rec.Last.N < last:
		c.led.NoteCurrent() // the process that reported later decisions was wrong
	case rec.Last.N == last:
		c.store.setRevision(max(c.store.revision, revision))
		c.led.NoteCurrent()
	case rec.Last.N == last+1:
		c.learn(rec.Last)
		c.store.setRevision(revision)
	default:
		c.start(rec, revision)
		c.output(c.announcement(rec.Last))
	}
	c.decide(now)
	return c.outs
}

// record returns the job's record for the store: the state after all applied decisions, followed by d if it is not nil.
func (c *Coordinator) record(d *ledger.Decision) *ledger.Record {
	r := &ledger.Record{State: c.led.State, Last: d}
	if c.cfg.Patience.Late {
		r.Expected = c.rounds.members.Expected()
	}
	return r
}

// start resets the coordinator's state to a stored record. It is used by a new coordinator, and by one that has fallen
// behind another.
func (c *Coordinator) start(rec *ledger.Record, revision uint64) {
	c.restoreLedger(rec)
	c.store.setRevision(revision)
	c.resetTimeline()
	c.stop.restore()
	c.clearHalt()
	c.recovery.cancelResume()
	c.recovery.setSpent(nil) // The record may be that of another restore.
	c.rounds.restore(rec)
	c.workers.noteChange()
	told := len(c.outs)
	if rec.Last != nil {
		c.apply(rec.Last)
	}
	c.outs = c.outs[:told] // these events were reported when the decision was made
	c.placement.forgetTakeover()
	c.rounds.forgetTimes()
	c.clients.restore()
}

// learn applies, broadcasts and logs a committed decision. It returns false, and does nothing, if d is not the next
// decision.
func (c *Coordinator) learn(d *ledger.Decision) bool {
	lost := ""
	reached := max(c.shards.unsavedTo(), c.shards.before, c.led.Newest().Step)
	if d.Kind == ledger.Begin && c.led.Timeline > 0 && reached > d.Step {
		lost = fmt.Sprintf("; the steps up to %d are rolled back", c.cfg.Progress(reached))
	}
	if !c.apply(d) {
		return false
	}
	c.stop.noteAuthor(d)
	c.output(c.announcement(d))
	routine := d.Kind == ledger.Open || d.Kind == ledger.Count || d.Kind == ledger.Close ||
		d.Kind == ledger.Steer && !d.Ends
	if !routine { // Those occur in every step, and the journal has them.
		c.note("decision %d: %s%s", d.N, describe(d, c.cfg.Progress(c.report.slowestAt(d))), lost)
	}
	return true
}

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
		c.applyFailover(d)
	case ledger.Finish:
		c.placement.adopt() // without its backups
	case ledger.Lead:
		c.restartWaits(c.awake)
	case ledger.Halt:
		c.applyHalt()
	case ledger.Checkpoint:
		c.shards.applyCheckpoint(d)
		c.timed.applyCheckpoint(d)
		c.stop.noteSaveTime(c.timed.took)
	}
	c.rounds.apply(d, &was)
	c.report.emitEvents(d, &was, reached)
	return true
}

// applyBegin resets the coordinator's state for the new timeline that d starts.
func (c *Coordinator) applyBegin(d *ledger.Decision) {
	c.stop.applyBegin(d, c.recovery.resume)
	c.clearHalt()
	if !d.Paused { // A request to resume outlasts a timeline that was already proposed as paused.
		c.recovery.cancelResume()
	}
	c.placement.applyBegin(d)
	if c.clients != nil {
		c.clients.dropEvaluation()
	}
	c.resetTimeline()
}

// applyFailover adopts the replicas that a failover or a handover has left.
func (c *Coordinator) applyFailover(d *ledger.Decision) {
	if !d.IsHandover() {
		c.shards.applyFailover()
		c.placement.applyFailover(d)
		c.stop.resendHold() // The old primaries may not have passed on a hold.
		return
	}
	c.shards.applyHandover()
	c.placement.applyHandover()
	c.stop.applyHandover()
	c.handovers.applyHandover()
}

// resetTimeline makes the parts forget what they knew about the previous timeline.
func (c *Coordinator) resetTimeline() {
	c.shards.reset()
	c.placement.reset()
	c.stop.reset()
	c.timed.reset()
	c.handovers.reset()
	c.learners.reset()
}

// applyView drops the staged contributions of the ranks that d reassigned, unless they were already counted.
func (c *Coordinator) applyView(d *ledger.Decision) {
	c.workers.noteChange()
	c.workers.noteView(c.shards.lowest())
	c.shards.dropStaged(func(x stagedAt) bool {
		_, counted := c.led.Counts(x.rank)
		return c.led.Since[x.rank] == d.View && !counted
	})
}

// applyClose updates the coordinator's state after d has closed a step, and drops that step's staged contributions.
func (c *Coordinator) applyClose(d *ledger.Decision) {
	if c.learners != nil {
		c.learners.applyClose(d)
	}
	if c.led.Round != nil && c.clients != nil {
		c.clients.applyClose(d, c.rounds.outcomes(d))
	} else if c.led.Round != nil {
		c.output(Out{Kind: NoteRound, Round: c.rounds.outcomes(d)})
	}
	c.stop.applyClose(d)
	c.shards.dropStaged(func(x stagedAt) bool { return x.step <= d.Step })
}

// applyHalt clears the halt reason and any earlier request to resume, so that the job waits for a new request.
func (c *Coordinator) applyHalt() {
	c.clearHalt()
	c.recovery.cancelResume()
}
