package client

import (
	"errors"
	"fmt"
	"slices"

	"tributary/comm/wire"
	"tributary/ledger"
)

// openPushes prepares the pool of buffers once the plan is known.
func (s *Session) openPushes() {
	s.buffers.alloc = func() Buffer { return s.cfg.Buffer(s.plan.Layout.P) }
	s.buffers.drop = s.cfg.Drop
}

// resetCredit gives each shard a full flow-control window.
func (s *Session) resetCredit() { s.credit = slices.Repeat([]int{s.plan.Window}, len(s.ranges)) }

// resetPushes ends all contributions for a timeline that begins at step base.
func (s *Session) resetPushes(base uint64) {
	if !s.pushesAreIn(s.led.Base) {
		s.discardErr = s.back(base)
	}
	s.settle(func(c *contribution) (bool, error) {
		if c.Step < base {
			return true, nil
		}
		return false, s.back(base)
	})
	s.buffers.abandon()
	s.pushedTo = min(s.pushedTo, s.led.Base.Step) // the job may go back further
	s.pushedIn = s.led.Timeline
	s.savedIn = s.led.Base
}

// forgetRollback keeps [Session.Flushed] from reporting a rollback that the application already knows of.
func (s *Session) forgetRollback() {
	if rw := (*Rewound)(nil); errors.As(s.discardErr, &rw) {
		s.discardErr = nil
	}
}

// takeOutcome implements [Session.Flushed].
func (s *Session) takeOutcome() (bool, error) {
	awaitsCheckpoint := s.discardErr == nil && s.plan != nil && s.plan.Durable && !s.pushesAreIn(s.led.Newest())
	if len(s.flight) > 0 || awaitsCheckpoint {
		return false, nil
	}
	err := s.discardErr
	s.discardErr = nil
	return true, err
}

// discardIf discards the contributions that which selects, for the given reason.
func (s *Session) discardIf(why string, which func(*contribution) bool) {
	s.settle(func(c *contribution) (bool, error) {
		if !which(c) {
			return false, nil
		}
		return false, s.notMine(c, why)
	})
}

// discardRank discards the contributions of a rank that has moved, except those that a decision has already counted.
func (s *Session) discardRank(rank int) {
	s.discardIf("another worker serves the rank", func(c *contribution) bool { return c.Rank == rank && !c.counted })
}

// discardAborted discards the contributions that an aborted round had counted, as the shards have done.
func (s *Session) discardAborted(step uint64) {
	s.discardIf("the round ended without result", func(c *contribution) bool { return c.counted && c.Step >= step })
}

// discardAfterStop discards the contributions to steps that a decided stop prevents.
func (s *Session) discardAfterStop() {
	s.discardIf("the job stops before it", func(c *contribution) bool { return s.stopsBefore(c.Step) })
}

// discardAll discards every contribution, because the session has ended.
func (s *Session) discardAll(why error) {
	s.settle(func(*contribution) (bool, error) { return false, why })
}

// stepAfterFlight returns the step after rank's last contribution in flight, or 0 if it has none.
func (s *Session) stepAfterFlight(rank int) (step uint64) {
	for _, c := range s.flight {
		if c.Rank == rank {
			step = max(step, c.Step+1)
		}
	}
	return step
}

// awaitsAck reports whether shard k has yet to apply a chunk that was sent to it.
func (s *Session) awaitsAck(k int) bool {
	return slices.ContainsFunc(s.flight, func(c *contribution) bool { return c.isUnappliedIn(s.ranges[k]) })
}

// handleAskState sends the application state that a shard asks for, if its contribution is in flight.
func (s *Session) handleAskState(m *wire.Message) {
	for _, c := range s.flight {
		if c.Rank == int(m.Rank) && c.Step+1 == m.Step {
			s.ranks.sendState(&c.Contribution)
		}
	}
}

// reclaimBuffers frees the buffers that are no longer needed now that the application has taken w.
func (s *Session) reclaimBuffers(w *Work) { s.buffers.reclaim(w, s.async(), s.flight) }

// pushesAreIn reports whether checkpoint id holds all pushes of this session that were applied and not rolled back.
func (s *Session) pushesAreIn(id ledger.CheckpointID) bool {
	if s.pushedTo <= s.led.Slowest(id) {
		return true
	}
	// An uneven checkpoint ends its timeline, and holds every push that was applied in it.
	return s.pushedTo <= id.Step && (id.Timeline == s.pushedIn || id == s.savedIn)
}

// settle calls f for each in-flight contribution, and removes and frees those for which f returns true (applied) or an
// error (discarded). The others stay in flight.
func (s *Session) settle(f func(c *contribution) (made bool, why error)) {
	s.flight = slices.DeleteFunc(s.flight, func(c *contribution) bool {
		made, why := f(c)
		if !made && why == nil {
			return false
		}
		if why != nil && s.discardErr == nil {
			s.discardErr = why
		}
		if c.Free != nil {
			c.Free(why)
		}
		return true
	})
}

// notMine returns an error that wraps ErrNotMine and says why c was discarded.
func (s *Session) notMine(c *contribution, why string) error {
	return fmt.Errorf("rank %d, step %d: %s: %w", c.Rank, s.updateCount(c.Step), why, ErrNotMine)
}

func (s *Session) dropDone() {
	s.settle(func(c *contribution) (bool, error) {
		if c.late {
			return false, s.notMine(c, "the step closed without it")
		}
		return c.left == 0, nil
	})
}

func (s *Session) flying(rank int) bool {
	return slices.ContainsFunc(s.flight, func(c *contribution) bool { return c.Rank == rank })
}
