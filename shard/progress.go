package shard

import (
	"math"

	"tributary/comm/wire"
)

// askedPush says how much of a contribution has arrived: for each chunk, in one
// bitmap whether the shard holds it, and in a second one whether it is applied.
func (s *Shard) askedPush(m *wire.Message) {
	code := s.current(&m.Header)
	switch {
	case code != wire.OK:
	case m.Rank >= uint32(s.cfg.Ranks):
		code = wire.ErrBadShape
	case m.View > s.led.View: // with the next view the shard may drop what it holds of the rank
		code = wire.ErrAhead
	case s.absent[m.Rank].Has(m.Step):
		code = wire.ErrLate
	}
	if code != wire.OK {
		s.refuse(m, code, "")
		return
	}
	h := s.header(wire.Arrived)
	h.Rank, h.Step, h.Seq = m.Rank, m.Step, m.Seq
	n := (s.cfg.Chunks.Len() + 7) / 8
	bits := make([]byte, 2*n)
	for ci := range s.cfg.Chunks.Len() {
		switch bit := byte(1) << (ci % 8); {
		case s.isApplied(ci, int(m.Rank), m.Step):
			bits[ci/8] |= bit
			bits[n+ci/8] |= bit
		case s.in.has(ci, m.Step, int(m.Rank)), s.in.summed(int(m.Rank), m.Step):
			bits[ci/8] |= bit
		}
	}
	s.toWorker(m.Worker, h, bits)
}

// where answers which step of a rank this shard needs next, so that a worker
// that took the rank over knows where to go on.
func (s *Shard) where(m *wire.Message) {
	if code := s.current(&m.Header); code != wire.OK {
		s.refuse(m, code, "")
		return
	}
	if m.Rank >= uint32(s.cfg.Ranks) {
		s.refuse(m, wire.ErrBadShape, "")
		return
	}
	if m.View > s.led.View {
		// With the next view the shard may drop what it holds of the rank.
		s.refuse(m, wire.ErrAhead, "")
		return
	}
	h := s.header(wire.Here)
	h.Rank, h.Seq = m.Rank, m.Seq
	h.Lo, h.Hi = s.closer.Versions()
	h.Step = s.needs(int(m.Rank))
	s.toWorker(m.Worker, h, nil)
}

// needs is the first step for which some chunk lacks rank's contribution, or
// this shard the state that the rank has after it: a worker that has died with the
// only copy of a state cannot be asked for it, so the step is computed again.
func (s *Shard) needs(rank int) uint64 {
	if !s.traits.Lockstep {
		return s.closer.Due(0, rank)
	}
	first := uint64(math.MaxUint64)
	for ci := range s.cfg.Chunks.Len() {
		t := s.closer.Version(ci)
		for end := t + uint64(s.depth()); t < end && s.in.has(ci, t, rank) && s.states.has(rank, t+1); {
			t++
		}
		first = min(first, t)
	}
	return first
}
