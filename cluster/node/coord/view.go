package coord

import (
	"slices"
	"time"

	"tributary/ledger"
)

func (c *Coordinator) dueView(now time.Duration) *ledger.Decision {
	if c.clients != nil {
		return c.clients.dueChange(now)
	}
	if c.viewed == c.moves {
		return nil
	}
	alive := c.alive()
	if c.gathers(alive, now) {
		return nil
	}
	if c.cfg.Privacy != nil {
		return c.duePrivateView(alive)
	}
	if c.members.Draws() && !c.orphans(alive) { // a new worker takes part in the next round
		c.markViewed()
		return nil
	}
	ranks, out := c.assign(c.led.Ranks, alive)
	if len(alive) == 0 || slices.Equal(ranks, c.led.Ranks) && slices.Equal(out, c.led.Out) {
		c.markViewed()
		return nil
	}
	return &ledger.Decision{Kind: ledger.View, View: c.led.View + 1, Ranks: ranks, Out: out}
}

// gathers reports whether this coordinator has just started and is still waiting for unknown workers to report, before
// it reassigns their ranks.
func (c *Coordinator) gathers(alive []ledger.Member, now time.Duration) bool {
	if c.learners != nil {
		return c.learners.gathers(now)
	}
	unmet := func(m ledger.Member) bool { return m.Worker != "" && c.workers[m.Worker] == nil }
	since := now - c.started
	awaitsMore := len(alive) < c.cfg.Workers && since < 2*c.cfg.WorkerTimeout
	return awaitsMore || since < c.cfg.WorkerTimeout && slices.ContainsFunc(c.led.Ranks, unmet)
}

// orphans reports whether any rank lacks a live worker.
func (c *Coordinator) orphans(alive []ledger.Member) bool {
	return c.led.View == 0 || slices.ContainsFunc(c.led.Ranks, func(m ledger.Member) bool { return !slices.Contains(alive, m) })
}

// applyView drops the staged contributions of the ranks that d reassigned, unless they were already counted.
func (c *Coordinator) applyView(d *ledger.Decision) {
	c.noteChange()
	c.dropStaged(func(x stagedAt) bool {
		_, counted := c.led.Counts(x.rank)
		return c.led.Since[x.rank] == d.View && !counted
	})
}
