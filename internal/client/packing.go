package client

import (
	"context"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/packed"
	"tributary/optim"
)

// A worker can share packed vectors with a script, which then copies half as many bytes to and from its GPU. The worker
// chooses the format of the parameters, and each contribution has its own. The shards get the same values either way.

// MappedVector is a vector that another process can map. FD is as in [Buffer].
type MappedVector struct {
	packed.Vector
	FD int
}

// unmapped returns the vector that takes the place of a buffer after the worker has left.
func (w *Worker) unmapped(f *packed.Format) MappedVector {
	return MappedVector{f.Over(make([]float32, f.Words(w.Plan().Layout.P))), -1}
}

// BufferIn is like [Worker.Buffer] for a format, which is nil or, for a gradient, [plan.Worker.Packing].
func (w *Worker) BufferIn(f *packed.Format, rank int, role optim.Role) MappedVector {
	return w.handOut(f, nil, func(b *buffers) *buffer { return b.hold(nil, f, rank, role) })
}

// BufferIn is [Worker.BufferIn]. No other seat ever gets the same memory.
func (s *Seat) BufferIn(f *packed.Format, rank int, role optim.Role) MappedVector {
	return s.w.handOut(f, s, func(b *buffers) *buffer { return b.hold(s.state, f, rank, role) })
}

// handOut returns the buffer of format f that choose selects for a seat, which is nil unless the worker is shared.
func (w *Worker) handOut(f *packed.Format, to *Seat, choose func(*buffers) *buffer) (x MappedVector) {
	err := w.call(context.Background(), func() {
		b := choose(&w.ses.pushes.buffers)
		x = MappedVector{b.vector(), b.FD}
		if to != nil {
			to.mapped[b.FD] = true
		}
	})
	if err != nil {
		return w.unmapped(f)
	}
	return x
}

// StopPacking ends [Options.Packed]. Versions that the worker has begun to receive stay packed.
func (w *Worker) StopPacking(ctx context.Context) error {
	return w.call(ctx, w.ses.pulls.stopPacking)
}

func (p *pulls) stopPacking() { p.format = nil }

// vector returns c's values for the given role.
func (c *Contribution) vector(role optim.Role) packed.Vector {
	if role == optim.Grad && c.Packed.IsPacked() {
		return c.Packed
	}
	return packed.Plain(c.tensor(role))
}

// isMixed reports whether c is packed, and has both types in chunk ci.
func (p *pushes) isMixed(c *contribution, ci int) bool {
	if !c.Packed.IsPacked() {
		return false
	}
	place, _ := c.Packed.Place(p.plan.Layout.Chunk(ci))
	return place == nil
}

// unpack prepares a narrow or mixed chunk of a single packed gradient. A narrow one is sent from where it lies. Shards
// compare the checksums of float32 values, so it is widened nevertheless, span by span in the processor's cache.
func (t *chunkTask) unpack() {
	x, chunk, found := t.members[0].Packed, t.plan.Layout.Chunk(t.chunk), screened{finite: true}
	if place, narrow := x.Place(chunk); narrow {
		scratch := meanSpans.Get().(*[meanSpan]float32)
		defer meanSpans.Put(scratch)
		for lo := chunk.Lo; lo < chunk.Hi; lo += meanSpan {
			span := scratch[:min(meanSpan, chunk.Hi-lo)]
			x.Read(span, lo)
			found.add(wire.Bytes32(span), wire.F32)
		}
		t.payloads[0] = encodedChunk{bytes: place, checksum: wire.Checksum(place), shared: true}
	} else {
		memory := slices.Grow(t.payloads[0].bytes, 4*chunk.Len())[:4*chunk.Len()]
		values := wire.Bytes32(x.Values(wire.ViewFloat32s(memory), chunk))
		found.add(values, wire.F32)
		t.payloads[0] = encodedChunk{bytes: values, checksum: found.checksum}
	}
	t.screened = append(t.screened, []screened{found})
}

// widePayload returns chunk ci of c's i-th role as float32.
func (p *pushes) widePayload(c *contribution, i, ci int) []byte {
	if p.isMixed(c, ci) && c.payload(i, ci).bytes != nil {
		return c.payload(i, ci).bytes
	}
	return c.chunkBytes(p.plan, i, ci)
}
