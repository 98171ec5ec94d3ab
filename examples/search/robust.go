package main

import (
	"math"
	"math/rand/v2"
	"slices"

	"gonum.org/v1/gonum/diff/fd"
	"gonum.org/v1/gonum/floats"

	"tributary/internal/research/decide"
	"tributary/internal/research/net"
	"tributary/tape"
)

const items, ascentSteps = 4, 12

// knapsack draws a problem with some scenarios.
func knapsack(random *rand.Rand, scenarios int) (*decide.Knapsack, [][]float64) {
	x := uniform(random, 3, items, 0.2, 1)
	k := &decide.Knapsack{Weight: x[0], Repair: x[1], Profit: x[2], Capacity: floats.Sum(x[0]) * 0.7, Budget: 1.5}
	for _, profit := range k.Profit {
		k.Degradation, k.Outsourcing = append(k.Degradation, 2*profit*random.Float64()), append(k.Outsourcing, profit*(1.1+0.4*random.Float64()))
	}
	pool := uniform(random, scenarios, items, 0, 1)
	for _, s := range pool {
		floats.Scale(min(1, k.Budget/floats.Sum(s)), s)
	}
	return k, pool
}

// project returns the scenario of the budget set that is nearest to s. It lowers all of s until the clipped sum fits.
func project(s []float64, budget float64) []float64 {
	inBox := make([]float64, len(s))
	for excess := 1.0; excess > 1e-12; floats.AddConst(-excess/items, s) {
		for i := range s {
			inBox[i] = min(1, max(0, s[i]))
		}
		excess = floats.Sum(inBox) - budget
	}
	return inBox
}

// worstScenario maximises cost over the budget set, by projected ascent from each corner of the set.
func worstScenario(cost func(scenario []float64) float64, budget float64, steps int) []float64 {
	worst, highest := make([]float64, items), math.Inf(-1)
	for _, s := range decide.Product([]float64{0, math.Mod(budget, 1), 1}, items) {
		fractions := floats.Count(func(x float64) bool { return 0 < x && x < 1 }, s)
		spare := budget - floats.Sum(s)
		if corner := fractions == 0 && spare >= 0 || fractions == 1 && math.Abs(spare) < 1e-9; !corner {
			continue
		}
		for step := range steps {
			here := cost(s)
			if here > highest {
				worst, highest = s, here
			}
			slope := fd.Gradient(nil, cost, s, &fd.Settings{OriginKnown: true, OriginValue: here})
			rate := math.Pow(0.75, float64(step)) / (floats.Norm(slope, 2) + 1e-12)
			s = project(floats.AddScaledTo(slope, s, rate, slope), budget)
		}
	}
	return worst
}

// robust trains a network on second stages that workers solve, and lets it name the worst scenarios.
func robust(r *run) error {
	names := []string{"Neur2RO", "with 20 random scenarios", "ignoring uncertainty"}
	for _, e := range []encoding{apart, joined} {
		if err := r.overSeeds("worst-case profit in per cent of the optimum, with "+string(e), names, e.experiment); err != nil {
			return err
		}
	}
	exact, err := robustProfits(r, (*decide.Knapsack).Second)
	if err != nil {
		return err
	}
	r.say("with the exact second stage: %.2f, and %.2f with 20 random scenarios", exact[0], exact[1])
	return nil
}

// encoding says how the network reads a choice and a scenario.
type encoding string

const (
	apart  encoding = "choice and scenario encoded apart" // as the authors do
	joined encoding = "the choice in the scenario's rows"
)

func (e encoding) predict(n *net.Net, k *decide.Knapsack, x, scenario []float64) tape.Value {
	low, high := make([]float64, 7), []float64{1, 1, 1, 2, 1.5, 1, 3}
	rows := k.Items(scenario, low, high)
	if e == joined {
		for i := range rows {
			rows[i] = append(rows[i], x[i])
		}
	}
	return decide.SetEncoder{Embed: [2]int{16, 8}, Post: [2]int{8, 8}, Hidden: 16}.Predict(n, k.Items(x, low, high), rows)
}

// experiment trains the network, and returns its robustProfits.
func (e encoding) experiment(r *run) ([]float64, error) {
	_, weights, err := r.train("neur2ro", 600, 0.01, func(n *net.Net, random *rand.Rand) tape.Value {
		sum := n.Number(0)
		for range 4 {
			k, pool := knapsack(random, 1)
			x := k.Choices()[random.IntN(1<<items)]
			miss := e.predict(n, k, x, pool[0]).Plus(-k.Second(x, pool[0]))
			sum = sum.Add(miss.Mul(miss))
		}
		return sum
	})
	if err != nil {
		return nil, err
	}
	var n net.Net
	return robustProfits(r, func(k *decide.Knapsack, x, scenario []float64) float64 {
		n.Reset()
		n = net.Net{Tape: n.Tape, Weights: weights} // The search makes many predictions, which share the tape's memory.
		return e.predict(&n, k, x, scenario).Float()
	})
}

// robustProfits returns three worst-case profits in per cent of the optimum: when the adversary searches the budget set,
// when it picks from random scenarios, and when uncertainty is ignored.
func robustProfits(r *run, predict func(k *decide.Knapsack, x, scenario []float64) float64) ([]float64, error) {
	var searched, sampled, nominal, optimum float64
	for i := range r.times(30) {
		k, pool := knapsack(seeded(0, i), 20)
		predicted := func(x, s []float64) float64 { return predict(k, x, s) }
		var costs []float64
		var maxima [][]float64
		for _, x := range k.Choices() {
			cost := func(scenario []float64) float64 { return predicted(x, scenario) }
			maxima = append(maxima, worstScenario(cost, k.Budget, r.times(ascentSteps)))
			worst, err := k.Worst(x)
			if err != nil {
				return nil, err
			}
			costs = append(costs, k.First(x)+worst)
		}
		last := func(rounds [][]float64) float64 {
			return costs[slices.IndexFunc(k.Choices(), func(x []float64) bool { return slices.Equal(x, rounds[len(rounds)-1]) })]
		}
		searched += last(k.Robust(maxima, 1e-3, predicted))
		sampled += last(k.Robust(pool, 1e-3, predicted))
		nominal, optimum = nominal+last(k.Robust([][]float64{make([]float64, items)}, 0, k.Second)), optimum+slices.Min(costs)
	}
	return []float64{100 * searched / optimum, 100 * sampled / optimum, 100 * nominal / optimum}, nil
}
