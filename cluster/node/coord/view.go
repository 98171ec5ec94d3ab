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
	if c.workers.viewed == c.workers.moves {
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
	ranks, out := c.workers.assign(c.led.Ranks, alive)
	if len(alive) == 0 || slices.Equal(ranks, c.led.Ranks) && slices.Equal(out, c.led.Out) {
		c.workers.markViewed()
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
	unmet := func(m ledger.Member) bool { return m.Worker != "" && c.workers.byName[m.Worker] == nil }
	since := now - c.started
	awaitsMore := len(alive) < c.cfg.Workers && since < 2*c.cfg.WorkerTimeout
	return awaitsMore || since < c.cfg.WorkerTimeout && slices.ContainsFunc(c.led.Ranks, unmet)
}

// applyView drops the staged contributions of the ranks that d reassigned, unless they were already counted.
func (c *Coordinator) applyView(d *ledger.Decision) {
	c.workers.noteChange()
	c.shards.dropStaged(func(x stagedAt) bool {
		_, counted := c.led.Counts(x.rank)
		return c.led.Since[x.rank] == d.View && !counted
	})
}
