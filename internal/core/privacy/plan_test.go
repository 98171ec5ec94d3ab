package privacy

import (
	"errors"
	"math"
	"slices"
	"testing"
)

// TestDivergencesAtIntegerOrders compares the integral with the closed form, up to the limits of the noise multiplier.
func TestDivergencesAtIntegerOrders(t *testing.T) {
	for _, noise := range []float64{MinNoise, 0.4, 1, 7, MaxNoise} {
		for _, rate := range []float64{1e-6, 0.1, 0.999} {
			orders := []float64{2, 9, 63, 64, 320}
			for i, got := range divergences(rate, noise, orders) {
				a, logBinomial := orders[i], 0.0
				var terms []float64
				for k := 0.0; k <= a; k++ {
					terms = append(terms, logBinomial+(a-k)*math.Log1p(-rate)+k*math.Log(rate)+(k*k-k)/(2*noise*noise))
					logBinomial += math.Log((a - k) / (k + 1))
				}
				sum, largest := 0.0, slices.Max(terms)
				for _, x := range terms {
					sum += math.Exp(x - largest)
				}
				if want := (largest + math.Log(sum)) / (a - 1); !(math.Abs(got-want) <= 1e-12*want+1e-14) {
					t.Errorf("rate %v, noise %v, order %v: got %v, want %v", rate, noise, a, got, want)
				}
			}
		}
	}
}

// TestSmallEpsilon needs an order above 63. The orders of dp-accounting, which has 128 and 256, give a multiplier of 3.72.
func TestSmallEpsilon(t *testing.T) {
	p, err := NewPlan(Settings{Epsilon: 0.2, Delta: 1e-9, Clip: 1, Clients: 1000, Expected: 10, Rounds: 10})
	if err != nil || p.Noise > 3.72 || p.Noise < 2.5 {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestPlan(t *testing.T) {
	s := Settings{Epsilon: 2, Delta: 1e-4, Clip: 1, Clients: 1000, Expected: 100, Rounds: 100}
	p, err := NewPlan(s)
	if err != nil {
		t.Fatal(err)
	}
	if less := NewAccountant(0.1, p.Noise-1e-4).Epsilon(100, s.Delta); p.MaxRounds != 100 || less <= 2 || p.Report(&Spent{Rounds: 100}).Epsilon > 2 {
		t.Errorf("noise %v pays for %d rounds, and a little less would spend %v", p.Noise, p.MaxRounds, less)
	}
	if p.Slots != 173 { // computed with exact fractions
		t.Errorf("%d slots", p.Slots)
	}
	spent := (*Spent)(nil).Add(1, []int{4, 7}).Add(1, nil)
	r := p.Report(spent.Add(1, []int{2, 7}))
	if r.Rounds != 3 || r.Epsilon != NewAccountant(0.1, p.Noise).Epsilon(3, s.Delta) || r.EpsilonParticipants != NewAccountant(1, p.Noise).Epsilon(2, s.Delta) {
		t.Errorf("after three rounds, two of them with client 7: %v", r)
	}
	if r := p.Report(nil); r.Epsilon != 0 || r.EpsilonParticipants != 0 || spent.Invited[7] != 1 {
		t.Errorf("before the first round: %v; an earlier count became %v", r, spent.Invited)
	}

	s.Noise = 1.2
	p, err = NewPlan(s)
	if err != nil || p.MaxRounds >= 100 || p.Report(&Spent{Rounds: p.MaxRounds}).Epsilon > 2 || p.Report(&Spent{Rounds: p.MaxRounds + 1}).Epsilon <= 2 {
		t.Errorf("with a given noise: %+v, %v", p, err)
	}
	for _, s.Noise = range []float64{0, 1.2} {
		var budget *BudgetError
		s.Epsilon = 0.001
		if _, err := NewPlan(s); !errors.As(err, &budget) {
			t.Fatalf("noise %v: %v", s.Noise, err)
		}
		s.Epsilon = budget.Smallest
		if _, err := NewPlan(s); err != nil {
			t.Errorf("noise %v: the smallest epsilon is refused: %v", s.Noise, err)
		}
	}
}

// TestSample checks that clients are sampled independently at the plan's rate, so that a sample's size is binomial.
func TestSample(t *testing.T) {
	const clients, expected, rounds, rate = 40, 4, 20_000, 0.1
	p, err := NewPlan(Settings{Epsilon: 4, Delta: 1e-4, Clip: 1, Noise: 2, Clients: clients, Expected: expected, Rounds: 1})
	if err != nil {
		t.Fatal(err)
	}
	var invited [clients]float64
	empty := 0.0
	for round := range uint64(rounds) {
		sample := p.Sample(SimulationKey(1), round)
		if len(sample) == 0 {
			empty++
		}
		for _, client := range sample {
			invited[client]++
		}
	}
	check := func(what string, count, p float64) {
		if limit := sigmas * math.Sqrt(rounds*p*(1-p)); math.Abs(count-rounds*p) > limit {
			t.Errorf("%s: %v, want %.0f ± %.0f", what, count, rounds*p, limit)
		}
	}
	check("empty rounds", empty, math.Pow(1-rate, clients))
	for _, count := range invited {
		check("invitations of a client", count, rate)
	}
}
