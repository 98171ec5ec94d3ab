package client

import (
	"errors"

	"tributary/comm/wire"
	"tributary/ledger"
)

// fetchDecisions requests missing decisions from the coordinator, if there are any.
func (s *Session) fetchDecisions() {
	if n := s.led.Ask(s.now, s.cfg.Retry/2); n > 0 {
		h := s.header(wire.AskNews)
		h.Seq = n
		s.toCoord(h, nil)
	}
}

// handleDecisions applies the decisions in m that are next in order, and requests any missing ones.
func (s *Session) handleDecisions(m *wire.Message) {
	s.led.NoteExists(m.Seq)
	known, failovers := s.led.N, s.led.Failovers
	if len(m.Tail) > 0 && (m.Seq == 0 || m.Seq > known) { // decoding an assignment of many ranks is slow
		for d := range s.led.Read(m.Tail) {
			s.decided(d)
		}
	}
	if s.led.Failovers != failovers {
		s.failedOver(known)
	}
	s.fetchDecisions()
}

func (s *Session) decided(d *ledger.Decision) {
	if s.learner != nil {
		s.learner.decided(d)
		return
	}
	switch d.Kind {
	case ledger.Begin:
		if d.Timeline > 1 && s.worked { // a worker that computed nothing lost nothing
			s.rewound, s.rewoundTo = true, s.led.Slowest(s.led.Base)
			s.stats.Rewinds++
		}
		s.restart(s.led.Slowest(s.led.Base))
	case ledger.View, ledger.Open:
		s.applyAssignment()
	case ledger.Count:
		s.counts(d)
	case ledger.Abort:
		s.settle(func(c *contribution) (bool, error) { // shards have discarded the aborted round's contributions
			if !c.counted || c.Step < d.Step {
				return false, nil
			}
			return false, s.notMine(c, "the round ended without result")
		})
	case ledger.Close:
		s.closed(d)
	case ledger.Stop:
		s.settle(func(c *contribution) (bool, error) {
			if !s.stopsBefore(c.Step) {
				return false, nil
			}
			return false, s.notMine(c, "the job stops before it")
		})
	}
}

// pushesAreIn reports whether checkpoint id holds all pushes of this session that were applied and not rolled back.
func (s *Session) pushesAreIn(id ledger.CheckpointID) bool {
	if s.pushedTo <= s.led.Slowest(id) {
		return true
	}
	// An uneven checkpoint ends its timeline, and holds every push that was applied in it.
	return s.pushedTo <= id.Step && (id.Timeline == s.pushedIn || id == s.savedIn)
}

// restart discards all state of the previous timeline after a rollback to step base.
func (s *Session) restart(base uint64) {
	if !s.pushesAreIn(s.led.Base) {
		s.discardErr = s.back(base)
	}
	s.settle(func(c *contribution) (bool, error) {
		if c.Step < base {
			return true, nil
		}
		return false, s.back(base)
	})
	s.divide()
	s.wholeAt, s.closing, s.servesFrom = 0, base, noRanks
	for i := range s.vers {
		v := &s.vers[i]
		v.used = false
	}
	s.buffers.abandon()
	clear(s.ranks)
	clear(s.feedback)
	clear(s.loaded)
	s.eval = evaluation{}
	if s.lookup != nil {
		s.lookup.requests = nil
	}
	s.pushedTo = min(s.pushedTo, s.led.Base.Step) // the job may go back further
	s.pushedIn, s.savedIn = s.led.Timeline, s.led.Base
	s.seq++
	s.lastPush = s.seq
	s.applyAssignment()
}

// Rewound reports, once, that the job was rolled back to step to, so that the application can load its state for that
// step.
func (s *Session) Rewound() (to uint64, ok bool) {
	to, ok = s.rewoundTo, s.rewound
	if rw := (*Rewound)(nil); ok && errors.As(s.discardErr, &rw) {
		s.discardErr = nil // the application now knows of the rollback
	}
	s.rewound = false
	return to, ok
}

// back returns the error that reports a rollback to protocol step to.
func (s *Session) back(to uint64) *Rewound { return &Rewound{to, s.updateCount(to)} }
