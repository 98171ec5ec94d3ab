package client

import (
	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// handleDecisions applies the decisions in m that are next in order, and requests any missing ones.
func (s *Session) handleDecisions(m *wire.Message) {
	s.led.NoteExists(m.Seq)
	s.ranks.noteReassignment(m)
	known, failovers := s.led.N, s.led.Failovers
	if len(m.Tail) > 0 && (m.Seq == 0 || m.Seq > known) { // decoding an assignment of many ranks is slow
		for d := range s.led.Read(m.Tail) {
			s.applyDecision(d)
		}
	}
	if s.led.Failovers != failovers {
		s.handleFailover(known)
	}
	s.fetchDecisions()
}

func (s *Session) applyDecision(d *ledger.Decision) {
	if s.learner != nil {
		s.learner.decided(d)
		return
	}
	switch d.Kind {
	case ledger.Begin:
		if d.Timeline > 1 && s.worked { // a worker that computed nothing lost nothing
			s.rewound = true
			s.rewoundTo = s.led.Slowest(s.led.Base)
			s.stats.Rewinds++
		}
		s.restart(s.led.Slowest(s.led.Base))
	case ledger.View, ledger.Open:
		s.applyAssignment()
	case ledger.Count:
		s.pushes.applyCount(d)
	case ledger.Abort:
		s.pushes.discardAborted(d.Step)
	case ledger.Close:
		s.applyClose(d)
	case ledger.Stop:
		s.pushes.discardAfterStop()
	}
}

// restart discards all state of the previous timeline after a rollback to step base.
func (s *Session) restart(base uint64) {
	s.divide()
	s.pushes.reset(base)
	s.encoder.reset()
	s.lookups.reset()
	s.pulls.reset()
	s.ranks.reset(base)
	s.applyAssignment()
}

// Rewound reports, once, that the job was rolled back to step to, so that the application can load its state for that
// step.
func (s *Session) Rewound() (to uint64, ok bool) {
	to, ok = s.rewoundTo, s.rewound
	if ok {
		s.pushes.forgetRollback()
	}
	s.rewound = false
	return to, ok
}

// applyAssignment adds and removes ranks so that the session serves those that the current rank assignment gives it.
func (s *Session) applyAssignment() {
	if s.plan == nil || s.inc == 0 || s.learner != nil {
		return
	}
	for rank := range s.plan.Ranks {
		mine := s.ranks.isAssigned(rank)
		if r := s.ranks.served[rank]; r != nil && (!mine || s.ranks.beginsAnew(r)) {
			s.ranks.remove(rank)
			s.encoder.dropResidual(rank)
			s.pushes.discardRank(rank)
		}
		if mine {
			s.ranks.add(rank)
		}
	}
	s.ranks.noteIfIdle()
}
