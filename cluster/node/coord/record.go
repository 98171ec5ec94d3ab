package coord

import (
	"time"

	"tributary/ledger"
	"tributary/round"
)

// record returns the job's record for the store: the state after all applied decisions, followed by d if it is not nil.
func (c *Coordinator) record(d *ledger.Decision) *ledger.Record {
	r := &ledger.Record{State: c.led.State, Last: d}
	if c.cfg.Patience.Late {
		r.Expected = c.members.Expected()
	}
	return r
}

// start resets the coordinator's state to a stored record. It is used by a new coordinator, and by one that has fallen
// behind another.
func (c *Coordinator) start(rec *ledger.Record, revision uint64) {
	c.led.State, c.revision = rec.State, revision
	c.led.Keep, c.led.Recent = c.cfg.Checkpoints, c.cfg.Recent()
	c.fitState()
	c.forgetShards()
	c.stop = stopping{wanted: c.stop.wanted && !c.stop.finishes(), why: c.stop.why, move: c.stop.move, at: c.led.Base.Step, hold: c.stop.hold}
	c.halt, c.resume, c.from = "", false, nil
	c.members = round.NewMembers(c.cfg.Patience, c.cfg.Cohorts, c.cfg.Ranks, &c.led.State, rec.Expected, c.awake)
	c.moves++
	told := len(c.outs)
	if rec.Last != nil {
		c.apply(rec.Last)
	}
	c.outs = c.outs[:told]  // these events were reported when the decision was made
	c.takeover = takeover{} // Only the coordinator that decided a failover can time it.
	c.members.Forget()
	c.clients = newClients(c) // The answers to an evaluation went to the previous coordinator.
}

// fitState resizes the per-rank fields of the ledger state to the job's number of ranks, as [Coordinator.fit] does for
// a decision.
func (c *Coordinator) fitState() {
	s, n := &c.led.State, c.cfg.Ranks
	if s.Ranks == nil || len(s.Ranks) == n {
		return
	}
	s.Ranks, s.Since = resize(s.Ranks, n), resize(s.Since, n)
	s.Out, s.Counted = s.Out[:min(len(s.Out), n)], s.Counted[:min(len(s.Counted), n)]
	s.Round = s.Round.First(n)
}

func resize[T any](x []T, n int) []T {
	y := make([]T, n)
	copy(y, x)
	return y
}

// Recalled gives the coordinator the job's current record from the store, with its revision. The driver calls it after
// a [Recall], and when the outcome of a proposal is unknown. rec is nil if there is no record.
func (c *Coordinator) Recalled(rec *ledger.Record, revision uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	switch last := c.led.N; {
	case rec == nil || rec.Last == nil || rec.Last.N < last:
		c.led.NoteCurrent() // the process that reported later decisions was wrong
	case rec.Last.N == last:
		c.revision = max(c.revision, revision)
		c.led.NoteCurrent()
	case rec.Last.N == last+1:
		c.learn(rec.Last)
		c.revision = revision
	default:
		c.start(rec, revision)
		c.outs = append(c.outs, c.announcement(rec.Last))
	}
	c.decide(now)
	return c.outs
}
