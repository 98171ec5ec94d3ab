package client

import (
	"slices"
	"time"

	"tributary/comm/wire"
)

// join sends a join request to the coordinator, with exponential backoff, because an unanswered worker is either early
// or one of many.
func (s *Session) join() {
	if s.joinAt != 0 && s.now-s.joinAt < s.joinWait {
		return
	}
	if s.joinAt == 0 {
		s.joinWait = s.cfg.Retry
	}
	s.joinAt = max(s.now, 1)
	s.joinWait = min(2*s.joinWait, 16*s.cfg.Retry)
	h := s.header(wire.Join)
	h.Seq, h.Incarnation, h.Text = s.cfg.Nonce, s.topInc, ownVersions
	if s.cfg.Replace && s.plan == nil {
		h.Replace = 1
	}
	s.toCoord(h, nil)
}

// askIfQuiet requests decisions when no message has arrived for a while. This detects a resubmitted job that has
// already finished, whose coordinator answers requests but not heartbeats.
func (s *Session) askIfQuiet() {
	if s.inc != 0 && s.now-s.quietSince >= resubmittedAfter {
		h := s.header(wire.AskNews)
		h.Seq = s.led.N + 1
		s.quietSince = s.now
		s.toCoord(h, nil)
	}
}

// handleJoinRefusal handles a Welcome message that carries an error code.
func (s *Session) handleJoinRefusal(m *wire.Message) {
	switch m.Code {
	case wire.ErrStaleInc: // the coordinator does not know this worker, so join again
		s.inc = 0
		s.joinAt = 0
	case wire.ErrNameInUse:
		if s.inc != 0 || s.plan != nil {
			s.err = ErrReplaced
		}
		s.waitText = m.Text
	case wire.ErrBusy: // the coordinator admits no workers at present, or the job waits for a disk
		if s.inc == 0 {
			s.waitText = m.Text
		} else {
			s.cause = m.Text
			s.causeAt = s.now
		}
	case wire.ErrForbidden:
		// A deposed coordinator may lack the decision that has registered this client. Older ones do not set Known.
		if _, registered := s.clientNumber(); !registered || m.Known == 0 || m.Known >= s.led.N {
			s.err = m.Err()
		}
	default:
		s.err = m.Err()
	}
}

// isNewIncarnation reports whether the session may change to incarnation inc. It never returns to a lower one, whose
// discarded contributions could be mixed with recomputed ones (C8).
func (s *Session) isNewIncarnation(inc uint64) bool { return inc != s.inc && inc >= s.topInc }

// admit takes the incarnation that the Welcome message m allots.
func (s *Session) admit(m *wire.Message) {
	if s.record == nil {
		s.record = slices.Clone(m.Tail)
	}
	s.inc = m.Incarnation
	s.topInc = m.Incarnation
	s.waitText = ""
}

// noteMessage records that a message of the session's submission has arrived.
func (s *Session) noteMessage() { s.quietSince = s.now }

// noteBeat records that a heartbeat carries the current incarnation.
func (s *Session) noteBeat() {
	if s.inc != s.beatInc {
		s.beatInc = s.inc
		s.hastenBeats(s.now)
	}
}

// hastenBeats makes heartbeats frequent for a while, because the coordinator has to learn something from them.
func (s *Session) hastenBeats(now time.Duration) { s.beatFrom = now }

// setWaitText records what a server has said that the session waits for, or "" when that wait has ended.
func (s *Session) setWaitText(text string) { s.waitText = text }
