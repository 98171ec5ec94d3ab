package objective

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"tributary/layout"
	"tributary/measure"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "nash",
		Doc:   "finds a Nash equilibrium of a game of several players from sampled payoffs",
		Paper: "Gemp et al., ICLR 2024, arXiv:2310.06689; google-deepmind/open_spiel adidas_utils/solvers/nonsymmetric/sgd.py",
		Formula: `With g_k what each action pays player k, less temperature·ln x_k, less the mean over actions, in two independent estimates a and b,

    mean over players of g_kᵃ·g_kᵇ

which is unbiased, and so is the mean of its gradient over ranks. The gradient is that of the sum over players.`,
		Notes: []string{
			"The strategies are objective.player1, … and need the optimizer exp_gradient or optimizer.project: simplex (the authors' is simplex 0.001).",
			"The loss is 0 only at equilibria that use every action. A temperature makes all so, and leaves an exploitability of its order.",
		},
		Hypers: []optim.Hyper{
			{Name: "actions", Default: optim.List{4, 4, 4}, Min: 0, Max: 1 << 10, Doc: "how many each player has"},
			{Name: "payoffs", Default: optim.List{}, Min: -inf, Max: inf, Doc: "by player, then by the action of player 1, 2, …; none: drawn from 0 to 1 by the seed"},
			{Name: "samples", Default: 8, Min: 0, Max: 1 << 16, Doc: "profiles of actions in each estimate; 0: the exact expectation"},
			number("temperature", 0.02, 0, inf, "weight of the strategies' entropy"),
			{Name: "start", Default: optim.List{}, Max: 1, Doc: "first strategies, one after the other; none: uniform"},
		},
		Problem: Problem{Alone: true, Game: true, Strategies: true, Data: "none", Rule: "exp_gradient", Rate: 0.1, Steps: 3000, Check: checkNormalForm,
			Measures: []measure.Measure{{Name: "exploitability", Title: "exploitability", Better: measure.Lower}},
			Judge:    func(b *Batch) []float64 { return []float64{b.normalForm().exploitability()} }},
		Flat: true, Unweighted: true,
		Own: func(v optim.Values, _ int) (all []layout.Tensor) {
			for k, n := range v.List("actions") {
				all = append(all, own(player(k), 1/n, 1, int(n)))
				all[k].Init.Kind = layout.Constant
			}
			return all
		},
		Start: func(b *Batch) {
			for k, start := 0, slices.Clone(b.Hyper.List("start")); len(start) > 0; k++ {
				n := b.Get(player(k)).Cols()
				optim.Set{Kind: optim.Simplex}.Project(start[:n], n)
				b.Set(player(k), b.tape.Matrix(1, n, interior(start[:n], math.Exp(-1/b.Float("temperature")))))
				start = start[n:]
			}
		},
		Loss: func(b *Batch) tape.Value { return b.normalForm().loss() },
	})
}

func player(k int) string { return "player" + strconv.Itoa(k+1) }

// mostProfiles bounds a game: an evaluation goes through all profiles of actions.
const mostProfiles = 1 << 18

func checkNormalForm(v optim.Values) error {
	actions, profiles, all := v.List("actions"), 1.0, 0
	for k, n := range actions {
		if n < 2 || n != math.Trunc(n) {
			return fmt.Errorf("actions: player %d has %v, and so no strategy to learn: want a whole number, 2 or more", k+1, n)
		}
		profiles, all = profiles*n, all+int(n)
	}
	switch payoffs, start := len(v.List("payoffs")), len(v.List("start")); {
	case len(actions) < 2 || profiles > mostProfiles:
		return fmt.Errorf("actions: got %d players with %.0f profiles of actions, want 2 or more with up to %d", len(actions), profiles, mostProfiles)
	case payoffs > 0 && payoffs != len(actions)*int(profiles):
		return fmt.Errorf("payoffs: got %d numbers, want %d for actions %v: one for each player and profile of actions", payoffs, len(actions)*int(profiles), actions)
	case start > 0 && start != all:
		return fmt.Errorf("start: got %d numbers, want %d for actions %v", start, all, actions)
	}
	return nil
}

// interior moves a strategy towards the uniform one until each action has eps times its share.
func interior(x []float64, eps float64) []float64 {
	even, least := 1/float64(len(x)), slices.Min(x)
	if least < eps*even {
		for i := range x {
			x[i] += (even - x[i]) * (float64(eps*even) - least) / (even - least)
		}
	}
	return x
}

// normalForm is a game of finitely many actions at mixed strategies. A profile of actions is a
// number whose digits they are.
type normalForm struct {
	b        *Batch
	x        []tape.Value // a column for each player
	stride   []int        // of a player's digit
	profiles int
	payoff   func(i uint64) float64 // by player·profiles + profile
}

func (b *Batch) normalForm() *normalForm {
	n := len(b.Hyper.List("actions"))
	g := &normalForm{b: b, x: make([]tape.Value, n), stride: make([]int, n), profiles: 1, payoff: b.moment.Job.WithString("payoffs").Float64}
	for k := n - 1; k >= 0; k-- {
		g.x[k], g.stride[k] = b.Get(player(k)).T().Detach(), g.profiles
		g.profiles *= g.x[k].Rows()
	}
	if given := b.Hyper.List("payoffs"); len(given) > 0 {
		g.payoff = func(i uint64) float64 { return given[i] }
	}
	return g
}

func (g *normalForm) action(profile, k int) int { return profile / g.stride[k] % g.x[k].Rows() }

// sample draws the profiles of an estimate, unless a column has their actions; nil stands for
// the exact expectation.
func (g *normalForm) sample(name string) (profiles []int) {
	if g.b.moment.Stage.Update == 0 {
		return nil
	}
	key := g.b.moment.Own.WithString(name)
	for s := range g.b.Hyper.Int("samples") {
		profile := 0
		for k, x := range g.x {
			i, action := s*len(g.x)+k, 0
			for u := key.Float64(uint64(i)); action < x.Rows()-1 && u >= x.Data()[action]; action++ {
				u -= x.Data()[action]
			}
			if g.b.Has(name) {
				action = int(g.b.Get(name).Data()[i])
			}
			profile += action * g.stride[k]
		}
		profiles = append(profiles, profile)
	}
	return profiles
}

// pair is k's payoff for each action of k (row) and j (column) while the others play as sampled.
func (g *normalForm) pair(k, j int, sample []int) tape.Value {
	m := g.b.tape.Full(g.x[k].Rows(), g.x[j].Rows(), 0)
	add := func(profile int, weight float64) {
		first := k*g.profiles + profile - g.action(profile, k)*g.stride[k] - g.action(profile, j)*g.stride[j]
		for i := range m.Data() {
			m.Data()[i] += float64(weight * g.payoff(uint64(first+i/m.Cols()*g.stride[k]+i%m.Cols()*g.stride[j])))
		}
	}
	for _, profile := range sample {
		add(profile, 1/float64(len(sample)))
	}
	for profile := 0; sample == nil && profile < g.profiles; profile++ {
		if g.action(profile, k) > 0 || g.action(profile, j) > 0 {
			continue
		}
		weight := 1.0
		for other, x := range g.x {
			if other != k && other != j {
				weight *= x.Data()[g.action(profile, other)]
			}
		}
		add(profile, weight)
	}
	return m
}

// pays returns the payoff of each of player k's actions, averaged over the other players.
func (g *normalForm) pays(k int, sample []int) tape.Value {
	sum := g.b.tape.Number(0)
	for j, x := range g.x {
		if j != k {
			sum = sum.Add(g.pair(k, j, sample).Dot(x))
		}
	}
	return sum.Scale(1 / float64(len(g.x)-1))
}

func (g *normalForm) loss() tape.Value {
	b, tau, first, second := g.b, g.b.Float("temperature"), g.sample("profiles_a"), g.sample("profiles_b")
	tangent := func(v tape.Value) tape.Value { return v.Sub(v.Mean()) }
	value, slope, gain := b.tape.Number(0), b.tape.Number(0), make([]tape.Value, len(g.x))
	positive := func(k int) tape.Value { return g.x[k].Max(b.tape.Number(math.Exp(-40))) }
	for k := range g.x {
		entropy := positive(k).Log().Scale(-tau)
		gain[k] = tangent(g.pays(k, second).Add(entropy))
		value = value.Add(tangent(g.pays(k, first).Add(entropy)).Mul(gain[k]).Sum())
	}
	for k := range g.x {
		grad := gain[k].Div(positive(k)).Scale(-tau)
		for j := range g.x {
			if j != k {
				grad = grad.Add(g.pair(j, k, first).T().Dot(gain[j]))
			}
		}
		slope = slope.Add(b.Get(player(k)).Dot(tangent(grad).Scale(2)))
	}
	return steered(value.Scale(1/float64(len(g.x))), slope)
}

// exploitability returns the mean over the players of the gain from switching to a best reply.
func (g *normalForm) exploitability() (mean float64) {
	for k, x := range g.x {
		pays := g.pays(k, nil)
		mean += (slices.Max(pays.Data()) - pays.Mul(x).Sum().Float()) / float64(len(g.x))
	}
	return mean
}
