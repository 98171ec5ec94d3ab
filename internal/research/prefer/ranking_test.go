package prefer

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestRankingBound(t *testing.T) {
	const beta = 0.1
	for deficit, want := range map[float64]float64{-1e5: 1e4, -20: 2.126928, 0: 0.693147, 20: 0.126928, 100: 0.0000453989} {
		if got := RankingBound(deficit, beta); !(math.Abs(got/want-1) < 1e-6) {
			t.Errorf("the deficit %v has the bound %v, want %v", deficit, got, want)
		}
	}
	random := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		lead, referenceLead := 20*random.NormFloat64(), 20*random.NormFloat64()
		loss := math.Log1p(math.Exp(-beta * (lead - referenceLead)))
		if bound := RankingBound(-referenceLead, beta); (loss <= bound) != (lead >= 0) {
			t.Fatalf("a pair with the lead %v has the loss %v and the bound %v", lead, loss, bound)
		}
	}
}
