package coord

import (
	"time"

	"tributary/ledger"
	"tributary/round"
)

// record is what the job's decisions amount to, with d behind them, if it is not nil.
func (c *Coordinator) record(d *ledger.Decision) *ledger.Record {
	r := &ledger.Record{State: c.led.State, Last: d}
	if c.cfg.Patience.Late {
		r.Expected = c.members.Expected()
	}
	return r
}

// start goes on from a record: in a new coordinator, or in one that another has overtaken.
func (c *Coordinator) start(rec *ledger.Record, revision uint64) {
	c.led.State, c.revision = rec.State, revision
	c.led.Keep, c.led.Recent = c.cfg.Checkpoints, c.cfg.Recent()
	c.fitState()
	c.forgetShards()
	c.stop = stopping{wanted: c.stop.wanted, why: c.stop.why, move: c.stop.move, at: c.led.Base.Step, hold: c.stop.hold}
	c.halt, c.resume, c.from = "", false, nil
	c.members = round.NewMembers(c.cfg.Patience, c.cfg.Cohorts, c.cfg.Ranks, &c.led.State, rec.Expected, c.awake)
	c.moves++
	told := len(c.outs)
	if rec.Last != nil {
		c.take(rec.Last)
	}
	c.outs = c.outs[:told] // people heard of it when it was decided
	c.members.Forget()
}

// fitState is [Coordinator.fit] for what a record says of ranks.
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

// Recalled hands over the job's record as it stands, with its revision: after [Recall], and
// where it is not known what became of a proposal. nil says that there is none.
func (c *Coordinator) Recalled(rec *ledger.Record, revision uint64, now time.Duration) []Out {
	c.outs = c.outs[:0]
	switch last := c.led.N; {
	case rec == nil || rec.Last == nil || rec.Last.N < last:
		c.led.NoteCurrent() // the process that told of more was wrong
	case rec.Last.N == last:
		c.revision = max(c.revision, revision)
		c.led.NoteCurrent()
	case rec.Last.N == last+1:
		c.learn(rec.Last)
		c.revision = revision
	default:
		c.start(rec, revision)
		c.outs = append(c.outs, c.newsOf(rec.Last))
	}
	c.decide(now)
	return c.outs
}
