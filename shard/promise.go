package shard

import (
	"tributary/comm/wire"
	"tributary/protocol"
)

// promise is the shard's word to the coordinator to close no step from step on. Only
// a question with a higher number than n changes it: a late copy of an earlier one
// would bind for ever.
type promise struct {
	n     uint64 // number of the newest question
	asked uint64 // what it asked for
	step  uint64 // what was promised
}

// hold promises not to close steps ≥ Step, or says from which step on it can.
// What an earlier promise held back goes on as far as the new one allows. A coordinator that knows
// fewer decisions than this shard has been replaced, or asked before the stop was decided:
// nobody would take back what is promised to it.
func (s *Shard) hold(m *wire.Message) {
	if s.phase != running || m.Job != s.cfg.Job || m.Timeline != s.led.Timeline || m.Known < s.led.N {
		return
	}
	if m.Known > s.led.N && m.Step > s.promise.step {
		// The stop for which the promise was made may be decided, and not known here.
		s.led.NoteExists(m.Known)
		s.askNews()
		return
	}
	if m.Seq == s.promise.n && m.Step != s.promise.asked {
		// Two coordinators, one after the other, gave the same number to two questions.
		// The answer must be no promise to either: a higher number makes it ask again.
		s.promise.n, s.promise.asked = m.Seq+1, protocol.Latest
	}
	if m.Seq < s.promise.n { // asked late, or by a coordinator that does not know what was promised
		s.sendHeld(s.promise.step)
		return
	}
	if m.Seq > s.promise.n {
		s.promise.n, s.promise.asked = m.Seq, m.Step
		if s.closer.FirstOpen() <= m.Step {
			s.promise.step = m.Step
		}
	}
	s.sendHeld(m.Step)
	s.retry()
}

// sendHeld says from which step on this shard can promise that none closes, and the
// number of the newest question.
func (s *Shard) sendHeld(step uint64) {
	h := s.header(wire.Held)
	h.Seq, h.Step, h.Free = s.promise.n, step, s.closer.FirstOpen()
	s.toCoord(h, nil)
}
