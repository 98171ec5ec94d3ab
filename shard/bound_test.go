package shard

import (
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/protocol"
	"tributary/optim"
)

// Sums in fixed point have room for elements up to a bound. What is beyond it is refused by
// name, however it travels; buffers may hold anything.
func TestBeyondBound(t *testing.T) {
	const inB, inStat = 35 + 4, 44 + 1
	for _, e := range []wire.Encoding{wire.F32, wire.BF16, wire.Int8, wire.Rows} {
		for _, c := range []struct {
			at   int
			x    float32
			code wire.Code
		}{{inB, 1.999, wire.OK}, {inB, -1.999, wire.OK}, {inB, 2.1, wire.ErrNotFinite}, {inB, -1e9, wire.ErrNotFinite}, {inStat, 1e9, wire.OK}} {
			if e == wire.Rows && c.at == inStat {
				continue // such contributions do not change it
			}
			cfg := sgdJob(t, 2, 1)
			cfg.Agg, cfg.Push = aggregate.InFixedPoint(cfg.Agg, 2, 0), e
			if e == wire.Rows {
				cfg.Rule, cfg.Push = newRule(t, "sgd", nil), wire.F32
			}
			s := newStory(t, cfg, 1)
			x := s.contribute(1, 0)
			clear(x.g[optim.Grad])
			x.g[optim.Grad][c.at] = c.x
			m := s.messages(x)[c.at/8]
			r := cfg.Layout.Chunk(c.at / 8)
			m.payload, m.h.Encoding = protocol.AppendPush(nil, cfg.Layout, c.at/8, cfg.Push, x.g[optim.Grad][r.Lo:r.Hi], &wire.How{Key: rng.New(1, "test")}), e
			if e == wire.Rows {
				var n int
				m.payload, n = wire.AppendRuns(nil, []wire.Run{{Lo: 2, Hi: 3}, {Lo: 5, Hi: 8}}, x.g[optim.Grad][r.Lo:r.Hi])
				m.h.Count = uint32(n)
			}
			m.h.CRC = wire.Checksum(m.payload)
			s.acks = nil
			s.send(m.to, m.h, m.payload)
			switch refused := len(s.acks) > 0 && s.acks[0].Code == wire.ErrNotFinite; {
			case refused != (c.code == wire.ErrNotFinite):
				t.Errorf("%v: element %d is %v: %+v", e, c.at, c.x, s.acks)
			case refused && !strings.Contains(s.acks[0].Text, `grad of tensor "b" is beyond federated.max_delta, 2, at element 4`):
				t.Errorf("%v: %s", e, s.acks[0].Text)
			}
		}
	}
}
