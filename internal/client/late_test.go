package client

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"tributary/comm/wire"
	"tributary/optim"
)

// near hands over all chunks at a version in memory beside which tag stands.
func (x *script) near(v uint64, tag *atomic.Uint64) {
	x.t.Helper()
	for _, c := range all() {
		h := wire.Header{Kind: wire.Params, Job: testJob, Chunk: c, Step: v, Count: 4, Shard: uint32(x.shardOf(c)), Timeline: 1}
		h.Epoch = uint64(10 + h.Shard)
		m := wire.NewMessage(h, wire.Bytes32([]float32{float32(v), 0, 0, 0}), func() {})
		m.Vouch()
		m.Tag = tag
		x.out = append(x.out, x.s.Handle(m, x.now)...)
	}
}

// Memory of servers that holds another version by the time it is read gives no work,
// whether that is noticed on copying it or after the work was done.
func TestReadLate(t *testing.T) {
	shown := false
	x := newScript(t, nil)
	x.s.cfg.Place = func(dst []float32, payload []byte) bool {
		wire.CopyFloat32s(dst, payload)
		return shown
	}
	x.member(0)
	x.here(0)
	var tag atomic.Uint64
	tag.Store(wire.VersionTag(1, 2))
	x.near(0, &tag)
	if w, ok := x.s.Take(x.now); ok {
		t.Errorf("copied what version 2 has overwritten, and computes step %d on it", w.Step)
	}
	tag.Store(wire.VersionTag(1, 0))
	shown = true
	x.near(0, &tag)
	x.take()
	tag.Store(wire.VersionTag(1, 2))
	if _, err := x.s.Push(Contribution{Rank: 0, Grad: make([]float32, x.plan.Layout.P)}, x.now); !errors.Is(err, ErrNotMine) {
		t.Errorf("pushed what was computed on memory that has changed: %v", err)
	}
	if _, ok := x.s.Take(x.now); ok {
		t.Error("the same work again")
	}
}

// Where late contributions count, work survives the version in the servers' memory.
func TestLateWorkHasACopy(t *testing.T) {
	x := newScript(t, nil)
	x.s.cfg.Place = func([]float32, []byte) bool { return true }
	x.member(0)
	x.here(0)
	x.s.plan.Lag = 8
	var tag atomic.Uint64
	tag.Store(wire.VersionTag(1, 0))
	x.near(0, &tag)
	x.take()
	tag.Store(wire.VersionTag(1, 2))
	if _, err := x.s.Push(Contribution{Rank: 0, Grad: make([]float32, x.plan.Layout.P)}, x.now); err != nil {
		t.Error(err)
	}
}

// A buffer is written again when its step has closed everywhere, and never if that cannot
// be known.
func TestBuffersOfDoubt(t *testing.T) {
	made, dropped := 0, 0
	b := buffers{alloc: func(int) Buffer { made++; return Buffer{make([]float32, 1), -1} }, drop: func(Buffer) { dropped++ }}
	push := func(step uint64) *float32 {
		x := b.find(nil, nil, held, 0, optim.Grad, 0)
		b.push(&Contribution{Rank: 0, Step: step, Grad: x.Data})
		return &x.Data[0]
	}
	first := push(3)
	if again := push(3); again == first {
		t.Error("a step that is computed again is written over what shards may read")
	}
	b.reclaim(nil, &Work{Step: 3, Version: 3}, false, &flight{})
	third := push(3)
	var sending flight
	sending.add(&contribution{Contribution: Contribution{Rank: 0, Step: 3}})
	b.reclaim(nil, &Work{Step: 4, Version: 4}, false, &sending)
	if x := push(4); x == first || x == third {
		t.Error("a buffer that is still being sent is written again")
	}
	b.reclaim(nil, &Work{Step: 5, Version: 5}, false, &flight{})
	if len(b.all) != made || slices.ContainsFunc(b.all, func(x *buffer) bool { return x.use != free }) {
		t.Errorf("%d buffers made, now %+v", made, b.all)
	}
	push(5)
	b.abandon()
	if dropped != 1 || len(b.all) != made-1 {
		t.Errorf("%d of %d buffers given up when the job went back, want the one that was pushed", dropped, made)
	}
}
