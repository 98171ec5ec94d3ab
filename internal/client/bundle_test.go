package client

import (
	"math"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/job/plan"
)

// halfOfBundle returns a worker that serves a bundle of two ranks, and has pushed rank 0 with the given value.
func halfOfBundle(t *testing.T, value float32) *script {
	t.Helper()
	x := newScript(t, func(p *plan.Worker) { p.Bundle, p.Window, p.WeighBy = 2, 4, aggregate.ByExamples }).member(0, 1)
	x.here(0)
	x.give(0, all()...)
	x.take()
	if sent := x.sent(x.s.Push(Contribution{Grad: slices.Repeat([]float32{value}, 48)}, x.now)); len(sent) > 0 {
		t.Fatalf("%d chunks are sent before the bundle is complete", len(sent))
	}
	return x
}

// wantPushes checks how many chunks were sent as means, as headers and separately since the last call.
func (x *script) wantPushes(means, headers, separate int) {
	x.t.Helper()
	got := map[wire.Encoding]int{}
	for _, h := range x.said(wire.Push) {
		got[h.Encoding]++
	}
	if got[wire.BundleMean] != means || got[wire.InBundle] != headers || got[wire.F32] != separate {
		x.t.Errorf("sent %v, want %d means, %d headers and %d separate chunks", got, means, headers, separate)
	}
}

func TestBundleIsOnePayload(t *testing.T) {
	x := halfOfBundle(t, 8)
	var err error
	if x.out, err = x.s.Push(Contribution{Rank: 1, Grad: make([]float32, 48), Examples: 3}, x.now); err != nil {
		t.Fatal(err)
	}
	if mean := wire.ViewFloat32s(x.out[0].Tail); !slices.Equal(mean, []float32{2, 2, 2, 2}) {
		t.Errorf("the first push has the values %v, want the mean by examples", mean)
	}
	x.wantPushes(12, 12, 0)
	if sent := x.s.Stats().BytesOut; sent != 4*48 {
		t.Errorf("%d bytes were sent, want one gradient", sent)
	}
}

func TestBundleIsDividedWhenARankMoves(t *testing.T) {
	x := halfOfBundle(t, 8)
	x.view(0)
	x.wantPushes(0, 0, 12)
}

func TestBundleWithNaNIsSentSeparately(t *testing.T) {
	x := halfOfBundle(t, float32(math.NaN()))
	x.push(1, 0)
	x.wantPushes(0, 0, 24)
}

// A lost mean is sent again once, whether or not the shard has the carrier's own values from an earlier worker.
func TestBundleResendsItsMean(t *testing.T) {
	for _, carrierHas := range []byte{0b1111, 0b1110} {
		x := halfOfBundle(t, 8)
		x.push(1, 0)
		x.wantPushes(12, 12, 0)
		x.tick(2 * retry)
		for _, h := range x.said(wire.AskPush) {
			if has := []byte{0b1110, carrierHas}[h.Rank]; h.Shard == 0 {
				x.fromShard(0, wire.Header{Kind: wire.Arrived, Rank: h.Rank, Seq: h.Seq}, []byte{has, 0})
			}
		}
		x.wantPushes(1, 1, 0)
	}
}
