package shard

import (
	"testing"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/protocol"
)

func TestOnlyNarrowChunksTravelAsBFloat16(t *testing.T) {
	cfg := sgdJob(t, 1, 2)
	cfg.Native = protocol.NewNative(cfg.Layout, []int{0})
	sh := newStory(t, cfg, 1).shards[0]
	const narrow, mixed = 0, 4
	for chunk, want := range map[int]wire.Encoding{narrow: wire.BF16, mixed: wire.F32} {
		if got := sh.in.takes(wire.BF16, role.Grad, chunk); got != (want == wire.BF16) {
			t.Errorf("chunk %d takes a push in bfloat16: %v", chunk, got)
		}
		if h, _ := sh.readers.params(chunk, parked{works: true}, false); h.Encoding != want {
			t.Errorf("a worker gets chunk %d as %v, want %v", chunk, h.Encoding, want)
		}
	}
	for _, pull := range []parked{{}, {works: true, unrounded: true}} {
		if h, _ := sh.readers.params(narrow, pull, false); h.Encoding != wire.F32 {
			t.Errorf("the pull %+v gets %v", pull, h.Encoding)
		}
	}
}

func TestBackupGetsARoundedAggregateAsBFloat16(t *testing.T) {
	cfg := sgdJob(t, 2, 2)
	cfg.Dense = true
	cfg.Native = protocol.NewNative(cfg.Layout, []int{0})
	cfg.Native.Aggregates = true
	alone, primary, backup := newStory(t, cfg, 1).shards[0], newStory(t, cfg, 1), newStory(t, cfg, 1)
	for rank := range 2 {
		m := primary.firstPush(rank, asItIs)
		alone.Handle(wire.NewMessage(m.h, m.payload, nil), 0)
		primary.sendWithheld(m.h, m.payload)
		backup.sendWithheld(m.h, nil)
	}
	sum := primary.shards[0].Aggregate(primary.shards[0].header(wire.Push))
	if sum.Encoding != wire.BF16 || len(sum.Tail) != 2*cfg.Layout.ChunkLen {
		t.Fatalf("the aggregate has %d bytes in %v", len(sum.Tail), sum.Encoding)
	}
	mislabelled := sum.Header
	mislabelled.Encoding = wire.F32
	backup.shards[0].HandleAggregate(wire.NewMessage(mislabelled, sum.Tail, nil), 0)
	backup.shards[0].HandleAggregate(sum, 0)
	sameBits(t, "the first chunk", backup.shards[0].model.Params(0, 1), alone.model.Params(0, 1))
}
