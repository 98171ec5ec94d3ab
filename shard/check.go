package shard

import (
	"fmt"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/protocol"
	"tributary/optim"
)

// check validates the encoding, length, checksum and values of a push, and returns [wire.OK] or an error code with an
// explanation. It catches everything that could make the update fail halfway (C16).
func (g *staging) check(m *wire.Message) (wire.Code, string) {
	if m.Role == role.Embeddings {
		return g.checkRows(m)
	}
	if !g.takes(m.Encoding, m.Role, int(m.Chunk)) {
		return wire.ErrBadEncoding, fmt.Sprintf("%v is not the job's encoding", m.Encoding)
	}
	switch {
	case m.Encoding == wire.Masked:
		return g.checkMasked(m)
	case m.Encoding != wire.InBundle:
		return g.checkValues(m, m.Encoding.Values())
	case len(m.Tail) != 0:
		return wire.ErrBadShape, "a rank that is in the mean of its bundle must have no values"
	}
	return wire.OK, ""
}

// checkValues is the part of check that reads the payload of m, whose values have the given encoding.
func (g *staging) checkValues(m *wire.Message, encoding wire.Encoding) (wire.Code, string) {
	cr := g.cfg.Layout.Chunk(int(m.Chunk))
	want := cr.Len()
	if encoding != wire.Rows && int(m.Count) != want {
		return wire.ErrBadShape, fmt.Sprintf("chunk %d: %d numbers, want %d", m.Chunk, m.Count, want)
	}
	crc, finite := m.Screen()
	if crc != m.CRC {
		return wire.ErrBadCRC, ""
	}
	i, err := -1, error(nil)
	switch {
	case encoding == wire.Rows:
		i, err = checkRuns(m, want, wire.FirstNonFinite)
	case !finite || !encoding.Screened(m.Tail, want):
		i, err = protocol.CheckPush(g.cfg.Layout, int(m.Chunk), encoding, m.Tail)
	}
	if err != nil {
		return wire.ErrBadShape, fmt.Sprintf("chunk %d: %v", m.Chunk, err)
	}
	what := "not finite"
	if i < 0 && m.Role != role.Residual {
		if i = g.beyond(m); i >= 0 {
			what = fmt.Sprintf("beyond federated.max_delta, %v,", g.cfg.Agg.Spec().Bound)
		}
	}
	if i >= 0 {
		t := g.cfg.Layout.Find(cr.Lo + i)
		return wire.ErrNotFinite, fmt.Sprintf("%v of tensor %q is %s at element %d", m.Role, t.Name, what, cr.Lo+i-t.Offset)
	}
	return wire.OK, ""
}

// takes reports whether the job accepts encoding e for contributions to a chunk of the model in role r.
func (g *staging) takes(e wire.Encoding, r role.Role, chunk int) bool {
	switch {
	case r == role.Residual:
		return e == wire.F32
	case e == g.cfg.MeanEncodingOf(chunk), e == wire.InBundle:
		return g.cfg.Bundle > 1
	case e == wire.PartMean:
		return g.cfg.BundleParts > 1
	case e == wire.BF16 && g.cfg.PushesNarrow(chunk):
		return true
	case e == wire.Rows:
		return g.cfg.Rule.Spec().Runs && g.cfg.Push == wire.F32 && !g.cfg.Dense
	}
	return e == g.cfg.RankEncoding()
}

// beyond returns the index, within its chunk, of the first value in m that exceeds the aggregation rule's bound, or −1.
// Buffers are exempt. m must have passed the other checks.
func (g *staging) beyond(m *wire.Message) int {
	bound := g.cfg.Agg.Spec().Bound * aggregate.Traveled
	if bound == 0 {
		return -1
	}
	if m.Encoding == wire.Rows {
		bad, _ := checkRuns(m, g.cfg.Layout.Chunk(int(m.Chunk)).Len(), func(x []float32) int { return aggregate.Beyond(x, bound) })
		return bad
	}
	e, at := entry{msg: m}, g.cfg.Layout.Chunk(int(m.Chunk)).Lo
	g.view(&e)
	for _, b := range g.cfg.Layout.Blocks(nil, int(m.Chunk)) {
		for lo := b.Lo; lo < b.Hi && !g.cfg.Layout.Tensors[b.Tensor].Buffer; lo += optim.SpanLen {
			if i := aggregate.Beyond(g.read(&e, 0, lo-at, min(lo+optim.SpanLen, b.Hi)-at), bound); i >= 0 {
				return lo - at + i
			}
		}
	}
	return -1
}
