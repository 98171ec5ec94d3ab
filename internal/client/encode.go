package client

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/base/seeded"
	"tributary/internal/core/protocol"
	"tributary/job/plan"
)

// Compressed gradients are encoded once, chunk by chunk as they are sent, and the bytes are kept until the chunk is
// applied (C5). A worker that recomputes a rank's step produces the same bytes, except with error feedback
// (feedback.go).

// encoder turns the values of contributions into payloads: compressed or masked.
type encoder struct {
	*core
	validator *validator

	spare    [][]byte          // recycled payloads; see encode.go
	feedback map[int]*feedback // by rank
	secure   *secureSite       // nil unless the job has a secure sum
}

// encodedChunk is the payload for a chunk in one role, unless that is the contribution's own memory.
type encodedChunk struct {
	bytes    []byte // nil if the chunk is not encoded yet, or cannot be
	checksum uint32 // of bytes, or 0 if it is not known
	source   uint32 // see [sourceChecksum]
	shared   bool   // bytes are a part of a [buffer]
}

// payload returns the place where c keeps the payload of chunk ci of its i-th role until the chunk is applied.
func (c *contribution) payload(i, ci int) *encodedChunk {
	if c.payloads == nil {
		c.payloads = make([]encodedChunk, len(c.roles)*len(c.state))
	}
	return &c.payloads[c.slot(i, ci)]
}

// compress returns chunk ci of c's i-th role in the job's encoding, in the memory of spare. The result has no bytes if a
// value is not finite. Any goroutine may call it.
func (c *contribution) compress(p *plan.Worker, spare []byte, i, ci int) encodedChunk {
	x := c.chunkValues(p, i, ci)
	if p.Push.FirstNonFinite(x) >= 0 {
		return encodedChunk{}
	}
	bytes := protocol.AppendPush(spare, p.Layout, ci, p.Push, x, c.how(p, i, ci))
	return encodedChunk{bytes: bytes, checksum: wire.Checksum(bytes), source: sourceChecksum(p.Push, x)}
}

func (c *contribution) how(p *plan.Worker, i, ci int) *wire.How {
	return p.How(c.client, c.first, c.roles[i], p.Layout.Chunk(ci).Lo)
}

// encoded returns the payload of chunk ci of c's i-th role, and encodes it unless a task has. If the chunk has a
// non-finite value, which some encodings would hide from the shard, it ends the session and returns no bytes.
func (enc *encoder) encoded(c *contribution, i, ci int) encodedChunk {
	payload := c.payload(i, ci)
	switch {
	case payload.bytes != nil:
	case enc.plan.Push == wire.Masked:
		payload.bytes = enc.maskedPayload(c, ci)
	case enc.plan.Push == wire.Seeds:
		how := c.how(enc.plan, i, ci)
		how.Sum = seeded.Sum{Vectors: enc.plan.Vectors(c.client, c.first), Weights: c.Weights}
		payload.bytes = enc.plan.Push.Append(enc.sparePayload(), nil, how)
	default:
		if *payload = c.compress(enc.plan, enc.sparePayload(), i, ci); payload.bytes == nil {
			enc.reportNonFinite(c, i, ci)
		}
	}
	return *payload
}

// reportNonFinite ends the session because of a value in chunk ci of c's i-th role.
func (enc *encoder) reportNonFinite(c *contribution, i, ci int) {
	x := c.chunkValues(enc.plan, i, ci)
	at := max(0, enc.plan.Push.FirstNonFinite(x)) // A faulty application may have changed the value again.
	enc.err = enc.validator.reportBad(c.Rank, c.Step, fmt.Sprintf("%s, step %d: %s", enc.led.Round.Who(c.Rank), enc.updateCount(c.Step),
		enc.validator.whichBad(c.roles[i], enc.plan.Layout.Chunk(ci).Lo+at, x[at])))
}

// sparePayload returns an empty slice for a payload, or nil. It reuses the most recently recycled one, which is likely
// to be in the CPU cache.
func (enc *encoder) sparePayload() []byte {
	if n := len(enc.spare); n > 0 {
		b := enc.spare[n-1]
		enc.spare = enc.spare[:n-1]
		return b[:0]
	}
	return nil
}

// recycle makes the encoded bytes of c's chunk ci available for reuse after the chunk was applied. The bytes of a
// discarded contribution are never recycled, because they may still be in a send queue.
func (enc *encoder) recycle(c *contribution, ci int) {
	for i := ci; i < len(c.payloads); i += enc.plan.Layout.Chunks() {
		if payload := c.payloads[i]; payload.bytes != nil && !payload.shared {
			enc.spare = append(enc.spare, payload.bytes)
		}
		c.payloads[i] = encodedChunk{}
	}
}
