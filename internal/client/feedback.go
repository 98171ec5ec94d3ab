package client

import (
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/internal/base/role"
	"tributary/internal/base/vec"
	"tributary/internal/core/protocol"
	"tributary/layout"
)

// feedback is the error-feedback state of one rank. The residual e, which compression has dropped so far, is added to
// the next gradient g:
//
//	p = g + e,  push encode(p),  e ← p − decode(encode(p))
//
// (Karimireddy et al., "Error Feedback Fixes SignSGD", ICML 2019, arXiv:1901.09847, Algorithm 1, with the learning rate
// on the servers.) The worker that serves the rank keeps the residual and sends it to the servers only at checkpoints
// (C12). A worker that takes over the rank between two checkpoints starts from 0.
type feedback struct {
	next     uint64    // the step to whose gradient e is added
	zeroed   bool      // e was reset to 0 because the earlier residual is lost
	e        []float32 // the residual, one value per parameter
	download           // fetches e from the checkpoint that the job resumed from
}

// prepareResidual reports whether the error-feedback residual for r's next step is available, or none is needed. It
// starts downloading the residual if the job resumed from a checkpoint at that step; otherwise a missing residual
// starts at 0.
func (enc *encoder) prepareResidual(r *rankState) bool {
	if !enc.plan.Push.Feedback() {
		return true
	}
	f := enc.feedback[r.rank]
	if f == nil || f.next != r.next {
		f = &feedback{next: r.next, zeroed: r.next > 0, e: make([]float32, enc.plan.Layout.P)}
		if base := enc.led.Base.Step; r.next > 0 && r.next == base {
			f.start(enc.plan.Layout.Chunks(), enc.now, enc.cfg.Retry)
		}
		enc.feedback[r.rank] = f
	}
	return f.left == 0
}

// storeResidualChunk stores one received chunk of a rank's residual from the checkpoint that the job resumed from.
func (enc *encoder) storeResidualChunk(m *wire.Message, ci int, r layout.Range) {
	f := enc.feedback[int(m.Rank)]
	if f == nil || f.left == 0 || m.Step != f.next || f.got[ci] {
		return
	}
	wire.CopyFloat32s(f.e[r.Lo:r.Hi], m.Tail)
	f.have(ci, enc.now, enc.cfg.Retry)
	f.zeroed = f.zeroed && f.left > 0
}

// zeroResidual resets a rank's whole residual to 0 after a shard replied that it has none.
func (enc *encoder) zeroResidual(m *wire.Message) {
	if f := enc.feedback[int(m.Rank)]; f != nil && f.left > 0 && m.Step == f.next {
		clear(f.e)
		f.left = 0
	}
}

// encodeWithFeedback adds the rank's residual to c, encodes all chunks, and keeps the compression error as the new
// residual. It cannot encode lazily, because with staleness a chunk of the next step may be sent first.
func (enc *encoder) encodeWithFeedback(c *contribution) {
	f := enc.feedback[c.Rank]
	if f.zeroed {
		c.resets = 1
		f.zeroed = false
	}
	f.next = c.Step + 1
	if !c.Null {
		c.tensors[0] = packed.Plain(f.e) // until it has been encoded
		restore := enc.holdBack(c, f.e)
		var back []float32
		for ci := range enc.plan.Layout.Chunks() {
			r := enc.plan.Layout.Chunk(ci)
			p := f.e[r.Lo:r.Hi]
			vec.Add(p, p, c.Grad[r.Lo:r.Hi])
			payload := enc.encoded(c, 0, ci)
			back = slices.Grow(back[:0], r.Len())[:r.Len()]
			protocol.DecodePush(back, enc.plan.Layout, ci, enc.plan.Push, payload.bytes, 0)
			vec.Sub(p, p, back)
		}
		restore()
	}
	if protocol.SendsResidual(c.Step, enc.plan.Steps, enc.plan.CutEvery) {
		c.roles = append(slices.Clip(c.roles), role.Residual)
		c.tensors = append(slices.Clip(c.tensors), packed.Plain(slices.Clone(f.e)))
	}
}

// dropResidual forgets the residual of a rank that has moved.
func (enc *encoder) dropResidual(rank int) { delete(enc.feedback, rank) }

// reset forgets all residuals for a new timeline.
func (enc *encoder) reset() { clear(enc.feedback) }
