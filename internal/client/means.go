package client

import (
	"slices"
	"sync"

	"tributary/comm/wire"
	"tributary/internal/base/vec"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/optim"
)

// meanSpan is the number of values that are averaged, screened and encoded while they are in the processor's cache.
const meanSpan = 4 * optim.SpanLen

// meanSpans holds the memory for means that are yet to be rounded, and for packed values that are widened.
var meanSpans = sync.Pool{New: func() any { return new([meanSpan]float32) }}

// encoding returns the encoding of a mean of chunk ci in this scope, which has several ranks.
func (s scope) encoding(p *plan.Worker, ci int) wire.Encoding {
	if s == onePart {
		return wire.PartMean
	}
	return p.MeanEncodingOf(ci)
}

// average encodes the mean of the i-th role, and screens it and the members' values. It reads memory only once. The
// payload has no bytes if the mean is not finite.
func (t *chunkTask) average(i int) {
	p, in, payload := t.plan, t.scope, &t.payloads[i]
	l, values := p.Layout, in.encoding(p, t.chunk).Values()
	bytes := slices.Grow(payload.bytes, values.Bytes(l.Chunk(t.chunk).Len(), nil))
	scratch := meanSpans.Get().(*[meanSpan]float32)
	defer meanSpans.Put(scratch)
	sum, mean := t.members.newSum(p, in), screened{finite: true}
	members := slices.Repeat([]screened{mean}, len(t.members))
	spans, widened := make([][]float32, len(t.members)), make([][]float32, len(t.members))
	for j, c := range t.members {
		if c.tensors[i].IsPacked() {
			span := meanSpans.Get().(*[meanSpan]float32)
			defer meanSpans.Put(span)
			widened[j] = span[:]
		}
	}
	for _, block := range l.Blocks(nil, t.chunk) {
		for lo := block.Lo; lo < block.Hi; lo += meanSpan {
			at, out := len(bytes), scratch[:min(meanSpan, block.Hi-lo)]
			if values == wire.F32 {
				bytes = bytes[:at+4*len(out)]
				out = wire.ViewFloat32s(bytes[at:])
			}
			for j, c := range t.members {
				spans[j] = c.tensors[i].Values(widened[j], layout.Range{Lo: lo, Hi: lo + len(out)})
				sum.set(c.Rank, spans[j])
			}
			sum.take(&l.Tensors[block.Tensor], out)
			if in == wholeBundle && values == wire.F32 && p.Native.RoundsMean(block.Range) {
				vec.RoundToHalf(out)
			}
			bytes = values.Append(bytes[:at], out, nil) // Values that are in place are not copied.
			mean.add(bytes[at:], values)
			for j, span := range spans {
				members[j].add(wire.Bytes32(span), wire.F32)
			}
		}
	}
	t.screened = append(t.screened, members)
	payload.bytes, payload.checksum = bytes, mean.checksum
	if !mean.finite {
		*payload = encodedChunk{}
	}
}

// sharedMean returns a buffer that shard k can read in place, and the empty place in it for the mean of chunk ci of the
// i-th role. c carries that mean.
func (p *pushes) sharedMean(c *contribution, i, k, ci int) (*buffer, []byte) {
	l := p.plan.Layout
	first, end, chunk := l.Chunk(p.ranges[k].Lo).Lo, l.Chunk(p.ranges[k].Hi-1).Hi, l.Chunk(ci)
	if c.means == nil {
		c.means = make([]*buffer, len(c.tensors)*len(p.ranges))
	}
	at := i*len(p.ranges) + k
	if c.means[at] == nil {
		c.means[at] = p.buffers.forMeans(end-first, c.Rank, c.Step)
	}
	return c.means[at], wire.Bytes32(c.means[at].Data[chunk.Lo-first : chunk.Hi-first])[:0]
}
