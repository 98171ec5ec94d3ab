package client

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/vec"
	"tributary/layout"
	"tributary/protocol"
	"tributary/role"
)

// feedback is error feedback for one rank: what its encoding left out of the
// contributions so far, e, is added to the next one, so that nothing is lost but late:
//
//	p = g + e,  push encode(p),  e ← p − decode(encode(p))
//
// (Karimireddy et al., "Error Feedback Fixes SignSGD", ICML 2019, arXiv:1901.09847,
// Algorithm 1, with the learning rate on the servers.) It belongs to the worker that serves the rank, and
// goes to the servers at cuts alone (C12). A worker that takes the rank over between two cuts
// begins at 0.
type feedback struct {
	next     uint64    // the step whose contribution it belongs to
	zeroed   bool      // it began at 0 because what was held back before is lost
	e        []float32 // of every parameter
	download           // of e, from the base cut
}

// fed reports whether what rank r held back before its next step is known. It begins with 0
// where nobody can know.
func (s *Session) fed(r *rankState) bool {
	if !s.plan.Push.Feedback() {
		return true
	}
	f := s.feedback[r.rank]
	if f == nil || f.next != r.next {
		f = &feedback{next: r.next, zeroed: r.next > 0, e: make([]float32, s.plan.Layout.P)}
		if base := s.led.Base.Step; r.next > 0 && r.next == base {
			f.start(s.plan.Layout.Chunks(), s.now, s.cfg.Retry)
		}
		s.feedback[r.rank] = f
	}
	return f.left == 0
}

// residualChunk takes a chunk of what a rank had held back at the cut from which the job
// went on.
func (s *Session) residualChunk(m *wire.Message, ci int, r layout.Range) {
	f := s.feedback[int(m.Rank)]
	if f == nil || f.left == 0 || m.Step != f.next || f.got[ci] {
		return
	}
	wire.CopyFloat32s(f.e[r.Lo:r.Hi], m.Tail)
	f.have(ci, s.now, s.cfg.Retry)
	f.zeroed = f.zeroed && f.left > 0
}

// noResidual learns that a shard has none of it: then all of it begins at 0.
func (s *Session) noResidual(m *wire.Message) {
	if f := s.feedback[int(m.Rank)]; f != nil && f.left > 0 && m.Step == f.next {
		clear(f.e)
		f.left = 0
	}
}

// feed encodes all of a contribution and keeps what that leaves out. It cannot wait
// until a chunk leaves: with staleness the next step's may leave before.
func (s *Session) feed(c *contribution) {
	f := s.feedback[c.Rank]
	if f.zeroed {
		c.resets, f.zeroed = 1, false
	}
	f.next = c.Step + 1
	if !c.Null {
		c.tails[0] = f.e // until it has been encoded
		restore := s.holdBack(c, f.e)
		var back []float32
		for ci := range s.plan.Layout.Chunks() {
			r := s.plan.Layout.Chunk(ci)
			p := f.e[r.Lo:r.Hi]
			vec.Add(p, p, c.Grad[r.Lo:r.Hi])
			s.encoded(c, 0, ci)
			back = slices.Grow(back[:0], r.Len())[:r.Len()]
			protocol.DecodePush(back, s.plan.Layout, ci, s.plan.Push, c.bytes[ci], 0)
			vec.Sub(p, p, back)
		}
		restore()
	}
	if protocol.SendsResidual(c.Step, s.plan.Steps, s.plan.CutEvery) {
		c.roles = append(slices.Clip(c.roles), role.Residual)
		c.tails = append(slices.Clip(c.tails), slices.Clone(f.e))
	}
}
