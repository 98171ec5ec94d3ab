package mdp

import (
	"math/rand/v2"
	"testing"
)

func TestOptimisticPayoffs(t *testing.T) {
	chances := []float64{0.1, 0.5, 0.9}
	models := each(3, func(i int) Game { return Game{[]int{1}, [][]float64{{chances[i]}}} })
	for episodes, want := range map[int]float64{400: 0.680278, 25: 0.469216, 1: 0.346078} {
		l := NewMAMEX(models, episodes)
		l.Observe(func(model int) float64 { return chances[model] })
		for range 3 {
			l.Observe(func(model int) float64 { return 1 - chances[model] })
		}
		wantValues(t, "payoff", l.Game().Payoffs[0], want)
	}
}

func equilibrium(t *testing.T, g Game) []float64 {
	t.Helper()
	distribution, err := g.Equilibrium()
	if err != nil {
		t.Fatal(err)
	}
	return distribution
}

func TestGameOfChicken(t *testing.T) {
	g := Game{[]int{2, 2}, [][]float64{{6, 2, 7, 0}, {6, 7, 2, 0}}}
	wantValues(t, "equilibrium", equilibrium(t, g), 0.5, 0.25, 0.25, 0)
	wantValues(t, "gaps", []float64{g.Gap([]float64{1, 0, 0, 0}), g.Gap([]float64{0, 0, 0, 1})}, 2, 4)
}

func TestEquilibriaOfRandomGames(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		g := Game{Policies: []int{2, 3, 4}}
		g.Payoffs = each(3, func(int) []float64 { return each(24, func(int) float64 { return random.NormFloat64() - 2 }) })
		distribution := equilibrium(t, g)
		wantValues(t, "sum and gap", []float64{total(distribution), g.Gap(distribution)}, 1, 0)
		// The joint policy 17 is (1, 1, 1), and 21 is (1, 2, 1).
		wantValues(t, "the second player's gain", g.gains(1)[2][17:18], g.Payoffs[1][21]-g.Payoffs[1][17])
	}
}
