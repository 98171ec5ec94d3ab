package coord

import (
	"cmp"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// restoreLedger replaces the job's state by the state in a stored record, without the record's newest decision.
func (c *core) restoreLedger(rec *ledger.Record) {
	c.led.State = rec.State
	c.led.Keep = c.cfg.Checkpoints
	c.led.Recent = c.cfg.Recent()
	c.fitState()
}

// fitState resizes the per-rank fields of the ledger state to the job's number of ranks, as fit does for
// a decision.
func (c *core) fitState() {
	s, n := &c.led.State, c.cfg.Ranks
	if s.Ranks == nil || len(s.Ranks) == n {
		return
	}
	s.Ranks = resize(s.Ranks, n)
	s.Since = resize(s.Since, n)
	s.Out = s.Out[:min(len(s.Out), n)]
	s.Counted = s.Counted[:min(len(s.Counted), n)]
	s.Round = s.Round.First(n)
}

// fit returns d unchanged, unless d assigns a different number of ranks than the job has, which no coordinator of this
// job would decide. It then returns a copy that is resized to the job's ranks.
func (c *core) fit(d *ledger.Decision) *ledger.Decision {
	n := c.cfg.Ranks
	if d.Kind != ledger.View && d.Kind != ledger.Open || len(d.Ranks) == n {
		return d
	}
	x := *d
	x.Ranks = resize(d.Ranks, n)
	x.Out = d.Out[:min(len(d.Out), n)]
	x.Round = d.Round.First(n)
	return &x
}

func resize[T any](x []T, n int) []T {
	y := make([]T, n)
	copy(y, x)
	return y
}

func (c *core) leader() string { return cmp.Or(c.led.Leader, c.cfg.Leader, c.cfg.Node) }

func (c *core) leads() bool { return c.leader() == c.cfg.Node }

// active reports whether the job has started, and has neither halted nor finished.
func (c *core) active() bool { return c.led.Timeline > 0 && !c.led.Halted && !c.led.Finished }

// userStep returns the step of checkpoint id that users see: the number of updates of its slowest rank.
func (c *core) userStep(id ledger.CheckpointID) uint64 {
	return c.cfg.Progress(c.led.Slowest(id))
}

// roundUp returns the first step from the given one on at which an update begins.
func (c *core) roundUp(step uint64) uint64 {
	return step + (c.cfg.Phases-step%c.cfg.Phases)%c.cfg.Phases
}

// lastStep returns the step at which the current timeline runs out of budget, or [protocol.Latest] if the job is not
// private.
func (c *core) lastStep() uint64 {
	p := c.cfg.Privacy
	if p == nil {
		return protocol.Latest
	}
	return c.led.Next + p.MaxRounds - min(p.MaxRounds, c.led.Spent.Charged())
}

// budgetSpent reports whether the job is private, and its budget pays for no further round.
func (c *core) budgetSpent() bool { return c.lastStep() == c.led.Next }

// ranksOf returns the ranks of each worker in the current assignment. The result is cached and must not be modified.
func (c *core) ranksOf() map[ledger.Member][]int {
	if c.serves == nil || c.servesIn != c.led.View {
		c.serves = map[ledger.Member][]int{}
		c.holders = map[string]bool{}
		c.servesIn = c.led.View
		for r, m := range c.led.Ranks {
			c.serves[m] = append(c.serves[m], r)
			c.holders[m.Worker] = true
		}
	}
	return c.serves
}

// holds reports whether any ranks are assigned to the named worker, or to an earlier process of that name.
func (c *core) holds(worker string) bool {
	c.ranksOf()
	return c.holders[worker]
}

// repeatedView returns a decision that merely repeats the current rank assignment.
func (c *core) repeatedView() *ledger.Decision {
	return &ledger.Decision{Kind: ledger.View, View: c.led.View + 1, Ranks: c.led.Ranks, Out: c.led.Out}
}
