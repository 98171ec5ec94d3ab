package shard

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/round"
)

// admit checks a push in the order in which a sender can make sense of the
// answer: where it belongs, who sent it, what it looks like, what it holds.
func (s *Shard) admit(m *wire.Message) (wire.Code, string) {
	if code := s.current(&m.Header); code != wire.OK {
		return code, ""
	}
	if s.failure != "" || s.led.Halted {
		return wire.ErrHalted, s.led.Reason + s.failure
	}
	if m.Rank >= uint32(s.cfg.Ranks) {
		return wire.ErrBadShape, fmt.Sprintf("rank %d of %d", m.Rank, s.cfg.Ranks)
	}
	ci := int(m.Chunk)
	if ci < s.cfg.Chunks.Lo || ci >= s.cfg.Chunks.Hi {
		return wire.ErrBadShape, fmt.Sprintf("chunk %d is not in shard %d", m.Chunk, s.cfg.ID)
	}
	if ro := s.in.Index(m.Role); ro < 0 || int(m.Phase) != s.in.PhaseOf(m.Step) || !s.in.wants(m.Step, ro) {
		return wire.ErrBadShape, fmt.Sprintf("role %v, phase %d: the rule %s does not ask for it in step %d", m.Role, m.Phase, s.spec.Name, m.Step)
	}
	if m.Step >= s.cfg.Steps {
		return wire.ErrReadOnly, fmt.Sprintf("step %d: the job has %d steps", m.Step, s.cfg.Steps)
	}
	if s.isApplied(ci-s.cfg.Chunks.Lo, int(m.Rank), m.Step) {
		return wire.OK, "" // whichever worker sends it
	}
	if code := s.holds(m); code != wire.OK {
		return code, fmt.Sprintf("rank %d", m.Rank)
	}
	if most := max(uint64(max(s.cfg.Staleness, 0)), s.cfg.Lag); s.traits.Lockstep && !round.InTime(m.Pulled, m.Step, most) {
		return wire.ErrBadShape, fmt.Sprintf("step %d computed on version %d, which may be %d older", m.Step, m.Pulled, most)
	}
	if s.cfg.MaxExamples > 0 && !(m.Examples <= s.cfg.MaxExamples) {
		return wire.ErrBadShape, fmt.Sprintf("%v examples, beyond federated.max_examples, %v", m.Examples, s.cfg.MaxExamples)
	}
	if text := s.checkDirectives(&m.Header); text != "" {
		return wire.ErrBadShape, text
	}
	if m.Encoding != wire.Null {
		code, text := s.in.check(m)
		if code == wire.ErrNotFinite {
			text = fmt.Sprintf("%s, step %d: %s", s.led.Round.Who(int(m.Rank)), m.Step/s.phases, text)
		}
		return code, text
	}
	if len(m.Tail) != 0 || m.Examples != 0 {
		return wire.ErrBadShape, "a null contribution has no numbers and no weight"
	}
	return wire.OK, ""
}

// outOfTurn answers a contribution to chunk ci that is part of the model already, or
// further ahead than may be staged or has room, and reports whether m was one.
func (s *Shard) outOfTurn(m *wire.Message, ci int) bool {
	rank := int(m.Rank)
	if s.isApplied(ci, rank, m.Step) {
		// Already part of the model: acknowledge again, change nothing (C8).
		s.stats.Duplicates++
		if s.absent[m.Rank].Has(m.Step) {
			s.refuse(m, wire.ErrLate, fmt.Sprintf("step %d closed without rank %d", m.Step, m.Rank))
		} else {
			s.ack(m.Worker, &m.Header, wire.LevelApplied)
			s.outs[len(s.outs)-1].H.Code = wire.ErrDuplicate
		}
		return true
	}
	if s.in.summed(rank, m.Step) {
		s.stats.Duplicates++
		s.ack(m.Worker, &m.Header, wire.LevelStaged)
		return true
	}
	if due := s.closer.Due(ci, rank); m.Step >= due+uint64(s.depth()) {
		s.refuse(m, wire.ErrAhead, fmt.Sprintf("step %d while chunk %d is at %d", m.Step, m.Chunk, due))
		return true
	}
	if !s.led.Ticket(rank, 2*s.cfg.Tickets) { // its worker may know of one that is counted before this shard does
		s.noRoom(m, fmt.Sprintf("%d others push first", s.cfg.Tickets))
		return true
	}
	if !s.traits.Atomic && !s.in.hasRoom(s.closer, ci, m.Step) {
		s.noRoom(m, fmt.Sprintf("chunk %d of rank %d exceeds its credit of %d chunks", m.Chunk, m.Rank, s.cfg.Window))
		return true
	}
	return false
}

// isApplied reports whether a rank's step t is part of chunk ci, or will never be.
func (s *Shard) isApplied(ci, rank int, t uint64) bool { return t < s.closer.Due(ci, rank) }

// reportBad tells the coordinator of a contribution that no retry can mend.
func (s *Shard) reportBad(m *wire.Message, text string) {
	h := s.header(wire.Report)
	h.Lo, h.Hi = s.closer.Versions()
	h.Rank, h.Worker, h.Code, h.Text = m.Rank, m.Worker, wire.ErrNotFinite, "worker "+m.Worker+": "+text
	s.toCoord(h, nil)
}

// noRoom refuses a push that has to wait. Nothing of it is kept; its worker sends it again.
func (s *Shard) noRoom(m *wire.Message, why string) {
	s.stats.NoRoom++
	s.refuse(m, wire.ErrBusy, why)
	s.outs[len(s.outs)-1].H.Credit = uint32(s.cfg.Window)
}
