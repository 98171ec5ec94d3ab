package shard

import (
	"fmt"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/layout"
)

// BenchmarkStep is one synchronous step of one shard: pushes of two ranks in,
// parameters out, without a network.
func BenchmarkStep(b *testing.B) {
	for _, size := range []int{1 << 12, 1 << 20} {
		for _, mode := range []round.Closing{streaming, byReduction} {
			b.Run(fmt.Sprintf("%d/%v", size, mode), func(b *testing.B) { benchStep(b, size, mode) })
		}
	}
}

func benchStep(b *testing.B, size int, mode round.Closing) {
	cfg := sgdJob(b, 2, 1<<62)
	cfg.Rule, cfg.Closing, cfg.Broadcast, cfg.Shards, cfg.Epoch = newRule(b, "adamw", nil), mode, true, 1, testEpoch
	cfg.Layout = newLayout(b, size/16, layout.Tensor{Name: "w", Shape: []int{size}})
	cfg.Chunks = layout.Range{Hi: cfg.Layout.Chunks()}
	sh := New(cfg)
	for i, d := range []*ledger.Decision{{Kind: ledger.View, View: 1, Ranks: members(2)}, {Kind: ledger.Begin, Timeline: 1, Epochs: []uint64{testEpoch}}} {
		d.N = uint64(i + 1)
		sh.Handle(wire.NewMessage(wire.Header{Kind: wire.News, Job: testJob, Seq: d.N}, d.Encode(), nil), 1)
	}
	payload := make([]byte, 4*size/16)
	h := wire.Header{Kind: wire.Push, Job: testJob, Timeline: 1, View: 1, Epoch: testEpoch, Encoding: wire.F32, Incarnation: 1,
		Count: uint32(size / 16), CRC: wire.Checksum(payload), Examples: 1}
	b.SetBytes(int64(2 * 4 * size))
	b.ReportAllocs()
	for b.Loop() {
		for c := range cfg.Chunks.Hi {
			for r := range 2 {
				h.Chunk, h.Rank, h.Worker = uint32(c), uint32(r), workerOf(r)
				sh.Handle(wire.NewMessage(h, payload, nil), 1)
			}
		}
		h.Step++
		h.Pulled = h.Step
	}
	if lo, _ := sh.Versions(); lo != h.Step {
		b.Fatalf("at version %d after %d steps", lo, h.Step)
	}
}
