package client

import (
	"errors"
	"fmt"
	"slices"

	"tributary/internal/core/ledger"
)

// pushes delivers each contribution to the shards, and keeps it until it is applied or discarded.
type pushes struct {
	*core
	ranks     *rankSet
	pulls     *pulls
	validator *validator
	encoder   *encoder

	flight     flight
	buffers    buffers
	credit     []int               // per shard: chunks of a rank and step that may be in flight
	pushedTo   uint64              // one past the last step that was pushed and not rolled back
	pushedIn   uint64              // the latest timeline that is known to have those pushes
	savedIn    ledger.CheckpointID // the checkpoint that this timeline started from, until the next push
	discardErr error               // why a pushed contribution was discarded; Flushed returns it once

	startTask func(*chunkTask) // nil if the session runs its tasks itself
}

// open prepares the pool of buffers once the plan is known.
func (p *pushes) open() {
	p.buffers.alloc = func(n int) Buffer { return p.cfg.Buffer(n) }
	p.buffers.params = p.plan.Layout.P
	p.buffers.drop = p.cfg.Drop
}

// resetCredit gives each shard a full flow-control window.
func (p *pushes) resetCredit() { p.credit = slices.Repeat([]int{p.plan.Window}, len(p.ranges)) }

// reset ends all contributions for a timeline that begins at step base.
func (p *pushes) reset(base uint64) {
	if !p.areIn(p.led.Base) {
		p.discardErr = p.back(base)
	}
	p.settle(func(c *contribution) (bool, error) {
		if c.Step < base {
			return true, nil
		}
		return false, p.back(base)
	})
	p.buffers.abandon()
	p.pushedTo = min(p.pushedTo, p.led.Base.Step) // the job may go back further
	p.pushedIn = p.led.Timeline
	p.savedIn = p.led.Base
}

// forgetRollback keeps [Session.Flushed] from reporting a rollback that the application already knows of.
func (p *pushes) forgetRollback() {
	if rw := (*Rewound)(nil); errors.As(p.discardErr, &rw) {
		p.discardErr = nil
	}
}

// takeOutcome implements [Session.Flushed].
func (p *pushes) takeOutcome() (bool, error) {
	awaitsCheckpoint := p.discardErr == nil && p.plan != nil && p.plan.Durable && !p.areIn(p.led.Newest())
	if len(p.flight.all) > 0 || awaitsCheckpoint {
		return false, nil
	}
	err := p.discardErr
	p.discardErr = nil
	return true, err
}

// discardIf discards the contributions that which selects, for the given reason.
func (p *pushes) discardIf(why string, which func(*contribution) bool) {
	p.settle(func(c *contribution) (bool, error) {
		if !which(c) {
			return false, nil
		}
		return false, p.notMine(c, why)
	})
}

// discardRank discards the contributions of a rank that has moved, except those that a decision has already counted.
func (p *pushes) discardRank(rank int) {
	if p.flying(rank) {
		p.discardIf("another worker serves the rank", func(c *contribution) bool { return c.Rank == rank && !c.counted })
	}
}

// discardAborted discards the contributions that an aborted round had counted, as the shards have done.
func (p *pushes) discardAborted(step uint64) {
	p.discardIf("the round ended without result", func(c *contribution) bool { return c.counted && c.Step >= step })
}

// discardAfterStop discards the contributions to steps that a decided stop prevents.
func (p *pushes) discardAfterStop() {
	p.discardIf("the job stops before it", func(c *contribution) bool { return p.stopsBefore(c.Step) })
}

// discardAll discards every contribution, because the session has ended.
func (p *pushes) discardAll(why error) {
	p.settle(func(*contribution) (bool, error) { return false, why })
}

// stepAfterFlight returns the step after rank's last contribution in flight, or 0 if it has none.
func (p *pushes) stepAfterFlight(rank int) (step uint64) {
	for _, c := range p.flight.of(rank) {
		step = max(step, c.Step+1)
	}
	return step
}

// awaits reports whether shard k has yet to apply a chunk that was sent to it.
func (p *pushes) awaits(k int) bool {
	return slices.ContainsFunc(p.flight.all, func(c *contribution) bool { return c.isUnappliedIn(p.ranges[k]) })
}

// reclaimBuffers frees the buffers that are no longer needed now that an application has taken w. by is its seat, or
// nil unless the worker is shared.
func (p *pushes) reclaimBuffers(by *seat, w *Work) { p.buffers.reclaim(by, w, p.async(), &p.flight) }

// areIn reports whether checkpoint id holds all pushes of this session that were applied and not rolled back.
func (p *pushes) areIn(id ledger.CheckpointID) bool {
	if p.pushedTo <= p.led.Slowest(id) {
		return true
	}
	// An uneven checkpoint ends its timeline, and holds every push that was applied in it.
	return p.pushedTo <= id.Step && (id.Timeline == p.pushedIn || id == p.savedIn)
}

// settle calls f for each in-flight contribution, and removes and frees those for which f returns true (applied) or an
// error (discarded). The others stay in flight.
func (p *pushes) settle(f func(c *contribution) (made bool, why error)) {
	p.flight.remove(func(c *contribution) bool {
		made, why := f(c)
		if !made && why == nil {
			return false
		}
		if why != nil && p.discardErr == nil {
			p.discardErr = why
		}
		if why != nil {
			p.pulls.expectNoAnswers(c)
		}
		if c.Free != nil {
			c.Free(why)
		}
		return true
	})
}

// notMine returns an error that wraps ErrNotMine and says why c was discarded.
func (p *pushes) notMine(c *contribution, why string) error {
	return fmt.Errorf("rank %d, step %d: %s: %w", c.Rank, p.updateCount(c.Step), why, ErrNotMine)
}

func (p *pushes) dropDone() {
	if !p.flight.hasEnded {
		return
	}
	p.flight.hasEnded = false
	p.settle(func(c *contribution) (bool, error) {
		if c.late {
			return false, p.notMine(c, "the step closed without it")
		}
		return c.left == 0, nil
	})
}

func (p *pushes) flying(rank int) bool { return len(p.flight.of(rank)) > 0 }
