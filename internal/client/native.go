package client

import (
	"bytes"
	"context"
	"slices"

	"tributary/comm/wire"
	"tributary/optim"
)

// Under the encoding native, the chunks that hold only bfloat16 parameters travel as bfloat16. The memory that a worker
// shares with its application stays float32, unless it is packed (packing.go).

// narrows reports whether the single contribution c tries to send chunk ci to shard k as bfloat16. A shard on this
// machine reads the values in place, in the type that they have.
func (p *pushes) narrows(c *contribution, k, ci int) bool {
	return p.plan.PushesNarrow(ci) && !c.Null && c.Runs == nil && c.claims.chunks == nil && (c.Packed.IsPacked() || !p.isNear(k))
}

// narrowPayload returns the payload for c's i-th role in the push with header h, and completes the header. The values
// stay float32 if bfloat16 would change one.
func (p *pushes) narrowPayload(c *contribution, i int, h *wire.Header) []byte {
	ci := int(h.Chunk)
	payload := c.payload(i, ci)
	if payload.bytes == nil {
		h.CRC = c.found(i, ci).checksum
		return c.chunkBytes(p.plan, i, ci)
	}
	h.Encoding, h.CRC = wire.BF16, payload.checksum
	h.Source, _ = c.screen(p.plan, i, ci)
	return payload.bytes
}

// narrow encodes x as bfloat16 in the memory of spare. It returns nil if that would change a bit.
func narrow(spare []byte, x []float32) []byte {
	var back [optim.SpanLen]float32
	payload := spare[:0]
	for span := range slices.Chunk(x, len(back)) {
		at := len(payload)
		payload = wire.BF16.Append(payload, span, nil)
		wire.BF16.Decode(back[:len(span)], payload[at:], len(span), 0)
		if !bytes.Equal(wire.Bytes32(back[:len(span)]), wire.Bytes32(span)) {
			return nil
		}
		payload = slices.Grow(payload, wire.BF16.Bytes(len(x), nil)-len(payload))
	}
	return payload
}

// PullFloat32 makes all later work of a job with the encoding native have unrounded parameters. Call it if the
// application's model has a wider type than the job's record says.
func (w *Worker) PullFloat32(ctx context.Context) error {
	return w.call(ctx, func() {
		w.ses.PullFloat32()
		w.send(w.ses.Advance(w.now()))
	})
}

// PullFloat32 implements [Worker.PullFloat32]. The session must have joined its job.
func (s *Session) PullFloat32() { s.pulls.stopRounding() }

// stopRounding drops the rounded versions that no application reads, and makes the session refuse further ones.
func (p *pulls) stopRounding() {
	if p.unrounded || !p.plan.Native.Pulls {
		return
	}
	p.unrounded = true
	p.stopPacking()
	for i := range p.vers {
		if v := &p.vers[i]; !v.isLent() {
			v.used = false
		}
	}
}

// isTooRound reports whether m has rounded parameters although the session needs float32. Shards send those unasked.
func (p *pulls) isTooRound(m *wire.Message) bool { return p.unrounded && m.Encoding != wire.F32 }
