package shard

import (
	"testing"

	"tributary/comm/wire"
	"tributary/protocol"
	"tributary/role"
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
