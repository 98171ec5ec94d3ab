package coord

import (
	"time"

	"tributary/ledger"
)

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

// Recalled gives the coordinator the job's current record from the store, with its revision. The driver calls it after
// a [Recall], and when the outcome of a proposal is unknown. rec is nil if there is no record.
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
