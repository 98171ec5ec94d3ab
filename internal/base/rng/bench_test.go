package rng

import "testing"

func BenchmarkNormal(b *testing.B) {
	k, sum := New(1, "noise"), 0.0
	for i := uint64(0); b.Loop(); i++ {
		sum += k.Normal(i)
	}
	if sum == 0 {
		b.Error("draws add up to 0")
	}
}
