package decide

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/mat"
	"gonum.org/v1/gonum/optimize/convex/lp"

	"tributary/internal/research/net"
	"tributary/tape"
)

// Knapsack is a two-stage robust knapsack problem. The first stage chooses items x. A scenario ξ then degrades them;
// each ξᵢ is in [0, 1] and their sum is at most Budget. The second stage outsources, keeps, or keeps and repairs each
// item. All methods report costs, not profits. They enumerate solutions, so they suit only a handful of items.
//
// Dumouchelle et al., "Neur2RO", ICLR 2024, arXiv:2310.04345.
type Knapsack struct {
	Weight, Profit, Degradation, Outsourcing, Repair []float64 // per item; Repair is the extra weight of a repair
	Capacity, Budget                                 float64
}

// Choices returns every possible first-stage choice of items, as 0/1 vectors.
func (k *Knapsack) Choices() [][]float64 { return Product([]float64{0, 1}, len(k.Weight)) }

// First returns the first-stage cost of the choice x.
func (k *Knapsack) First(x []float64) float64 {
	return floats.Dot(k.Outsourcing, x) - floats.Dot(k.Profit, x)
}

// answers lists the second stages that fit; each costs fixed + slope·ξ.
func (k *Knapsack) answers(x []float64) (fixed []float64, slopes [][]float64) {
	for _, does := range Product([]float64{0, 1, 2}, len(x)) {
		cost, weight, slope, chosen := 0.0, 0.0, make([]float64, len(x)), true
		for i, what := range does {
			kept, repaired := min(what, 1), max(what-1, 0)
			cost, weight = cost-kept*k.Outsourcing[i], weight+kept*k.Weight[i]+repaired*k.Repair[i]
			slope[i], chosen = (kept-repaired)*k.Degradation[i], chosen && kept <= x[i]
		}
		if chosen && weight <= k.Capacity {
			fixed, slopes = append(fixed, cost), append(slopes, slope)
		}
	}
	return fixed, slopes
}

// Second returns the lowest second-stage cost of the choice x in the given scenario.
func (k *Knapsack) Second(x, scenario []float64) float64 {
	costs, slopes := k.answers(x)
	for i := range costs {
		costs[i] += floats.Dot(slopes[i], scenario)
	}
	return slices.Min(costs)
}

// Worst returns the worst-case second-stage cost of the choice x: the maximum of [Knapsack.Second] over all scenarios.
// It solves a linear program.
func (k *Knapsack) Worst(x []float64) (float64, error) {
	bounds, slopes := k.answers(x)
	n, nominal := len(x), slices.Min(bounds)
	floats.AddConst(-nominal, bounds)
	bounds = append(append(bounds, slices.Repeat([]float64{1}, n)...), k.Budget)
	a, costs, slack := mat.NewDense(len(bounds), n+1+len(bounds), nil), make([]float64, n+1+len(bounds)), make([]int, len(bounds))
	for i := range bounds {
		row := a.RawRowView(i)
		switch row[n+1+i], slack[i] = 1, n+1+i; {
		case i < len(slopes):
			floats.ScaleTo(row[:n], -1, slopes[i])
			row[n] = 1
		case i < len(slopes)+n:
			row[i-len(slopes)] = 1
		default:
			floats.AddConst(1, row[:n])
		}
	}
	costs[n] = -1
	least, _, err := lp.Simplex(costs, a, bounds, 1e-10, slack)
	return nominal - least, err
}

// Items returns one row of features per item: the item's element of v, which is a choice or a scenario, followed by the
// item's data. Feature j is scaled so that low[j] becomes 0 and high[j] becomes 1.
func (k *Knapsack) Items(v, low, high []float64) (rows [][]float64) {
	for i := range v {
		row := []float64{v[i], k.Weight[i], k.Profit[i], k.Degradation[i], k.Outsourcing[i], k.Repair[i], k.Capacity}
		for j := range row {
			if row[j] -= low[j]; high[j] > low[j] {
				row[j] /= high[j] - low[j]
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// Robust solves the problem by scenario generation. Each round finds the best choice against the known scenarios, and
// then adds the worst scenario from pool, until that is worse by no more than the relative tolerance. predict replaces
// [Knapsack.Second] in ranking scenarios. Robust returns the choice of every round; the last one is the solution. The
// paper's adversary searches all scenarios with a mixed-integer program instead.
func (k *Knapsack) Robust(pool [][]float64, tolerance float64, predict func(x, scenario []float64) float64) (rounds [][]float64) {
	choices := k.Choices()
	predicted, costs := make([][]float64, len(choices)), make([]float64, len(choices))
	for i, x := range choices {
		for _, scenario := range pool {
			predicted[i] = append(predicted[i], predict(x, scenario))
		}
	}
	for known := []int{0}; ; {
		for i, x := range choices {
			costs[i] = k.First(x) + k.Second(x, pool[known[floats.MaxIdx(pick(predicted[i], known))]])
		}
		best := floats.MinIdx(costs)
		of, worst := predicted[best], floats.MaxIdx(predicted[best])
		if rounds = append(rounds, choices[best]); !(of[worst]-slices.Max(pick(of, known)) > tolerance*math.Abs(of[worst])) {
			return rounds
		}
		known = append(known, worst)
	}
}

// SetEncoder is a network that predicts the second-stage cost from the [Knapsack.Items] of a choice and a scenario.
type SetEncoder struct {
	Embed, Post [2]int // hidden and output widths before and after the sum over items
	Hidden      int    // hidden width of the network that combines the two encodings
	Mean        bool   // average over the items instead of summing
}

// Predict returns the predicted second-stage cost, given the item features of a choice and of a scenario.
func (e SetEncoder) Predict(n *net.Net, choice, scenario [][]float64) tape.Value {
	side := func(name string, items [][]float64) tape.Value {
		sum := n.Times(name+"_embed_out.", n.Times(name+"_embed_in.", n.Rows(items...), e.Embed[0]).Above(0), e.Embed[1]).SumCols()
		if e.Mean {
			sum = sum.Scale(1 / float64(len(items)))
		}
		return n.Linear(name+"_post_out.", n.Linear(name+"_post_in.", sum, e.Post[0]).Above(0), e.Post[1])
	}
	return n.Linear("value_out.", n.Linear("value_in.", side("x", choice).ConcatCols(side("xi", scenario)), e.Hidden).Above(0), 1)
}
