package shard

import (
	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

// promise is the shard's commitment to the coordinator not to close any step at or after step. Only a request with a
// number above n changes it, so that a delayed copy of an old request cannot block the shard forever.
type promise struct {
	n     uint64 // number of the latest request
	asked uint64 // step that the request asked for
	step  uint64 // step that was promised
	to    uint64 // nonce of the coordinator that may rely on the promise
	known uint64 // number of the latest decision that this coordinator knew when it last asked
}

// bindsToOther reports whether a coordinator other than the sender of hold m may still decide a stop on the basis of the
// promise. A coordinator forgets its promises when it learns another one's decision.
func (p *promise) bindsToOther(m *wire.Message) bool {
	asker := wire.HolderOf(&m.Header)
	return p.step != protocol.Latest && asker.Nonce != p.to && asker.OwnDecision <= p.known
}

// hold handles the coordinator's request not to close steps at or after m.Step. The shard promises this unless all its
// chunks have closed that step, and replies with their first open steps. A new promise replaces the old one, which may
// unblock steps.
//
// hold ignores a coordinator that knows fewer decisions than the shard. That coordinator was replaced, or asked before
// the stop was decided, so the promise would never be released.
func (s *Shard) hold(m *wire.Message) {
	if s.phase != running || m.Job != s.cfg.Job || m.Timeline != s.led.Timeline || m.Known < s.led.N {
		return
	}
	if m.Known > s.led.N && m.Step > s.promise.step {
		// The shard may have missed the Stop decision for which the promise was made.
		s.led.NoteExists(m.Known)
		s.fetchDecisions()
		return
	}
	if m.Seq == s.promise.n && m.Step != s.promise.asked || m.Seq >= s.promise.n && s.promise.bindsToOther(m) {
		// Two coordinators are asking. A reply with a higher number promises nothing to either, and makes the
		// coordinator record a decision before it asks again.
		s.promise.n, s.promise.asked = m.Seq+1, protocol.Latest
	}
	if m.Seq < s.promise.n { // the request is delayed, or its coordinator does not know of the promise
		s.sendHeld(s.promise.step)
		return
	}
	s.promise.to, s.promise.known = wire.HolderOf(&m.Header).Nonce, max(s.promise.known, m.Known)
	if m.Seq > s.promise.n || m.Step == protocol.Latest { // A withdrawal may have the number that a conflict has left.
		s.promise.n, s.promise.asked = m.Seq, m.Step
		if s.lowestOpen() <= m.Step {
			s.promise.step = m.Step
		}
	}
	s.sendHeld(m.Step)
	s.retry()
}

// sendHeld sends the coordinator a Held message for step, with the number of the latest hold request and the shard's
// first open step.
func (s *Shard) sendHeld(step uint64) {
	h := s.header(wire.Held)
	h.Seq, h.Step, h.Free, h.Lo = s.promise.n, step, s.closer.FirstOpen(), s.lowestOpen()
	s.standstill().Put(&h)
	s.toCoord(h, nil)
}

// lowestOpen returns the first step that has not closed in all chunks.
func (s *Shard) lowestOpen() uint64 {
	if s.traits.Atomic {
		return s.closer.FirstOpen()
	}
	return s.states.completeSteps()
}
