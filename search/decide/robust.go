package decide

import (
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/mat"
	"gonum.org/v1/gonum/optimize/convex/lp"

	"tributary/tape"
	"tributary/tape/net"
)

// Knapsack is a robust problem of two stages. Items x are chosen; then a scenario ξ (each 0 to 1,
// Budget in all) degrades them; then each is outsourced, kept, or kept and repaired. All figures
// that it returns are costs. It enumerates, so it is for a handful of items.
//
// Dumouchelle et al., "Neur2RO", ICLR 2024, arXiv:2310.04345.
type Knapsack struct {
	Weight, Profit, Degradation, Outsourcing, Repair []float64 // of each item; Repair is a weight
	Capacity, Budget                                 float64
}

// Choices are all x.
func (k *Knapsack) Choices() [][]float64 { return Product([]float64{0, 1}, len(k.Weight)) }

// First is the cost of the first stage.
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

// Second is the cost of the best second stage in a scenario.
func (k *Knapsack) Second(x, scenario []float64) float64 {
	costs, slopes := k.answers(x)
	for i := range costs {
		costs[i] += floats.Dot(slopes[i], scenario)
	}
	return slices.Min(costs)
}

// Worst is the greatest [Knapsack.Second] of all scenarios, by a linear program over ξ and what it
// adds to the cost.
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

// Items are the features of each item with its element of a choice or scenario v, scaled so that
// low to high becomes 0 to 1.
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

// Robust generates scenarios from a pool, with predict in the place of [Knapsack.Second] wherever
// the worst one is looked for. It returns the choice of every round; the last is the answer. The
// paper's adversary searches all scenarios by a mixed-integer program.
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

// SetEncoder predicts the second stage's cost from the [Knapsack.Items] of a choice and a scenario.
type SetEncoder struct {
	Embed, Post [2]int // hidden and output widths before and after the sum over items
	Hidden      int    // of the network on both
	Mean        bool   // in place of the sum
}

// Predict is the network's output.
func (e SetEncoder) Predict(n *net.Net, choice, scenario [][]float64) tape.Value {
	side := func(name string, items [][]float64) tape.Value {
		sum := n.Times(name+"_embed_out.", n.Times(name+"_embed_in.", n.Rows(items...), e.Embed[0]).Above(0), e.Embed[1]).Down()
		if e.Mean {
			sum = sum.Scale(1 / float64(len(items)))
		}
		return n.Linear(name+"_post_out.", n.Linear(name+"_post_in.", sum, e.Post[0]).Above(0), e.Post[1])
	}
	return n.Linear("value_out.", n.Linear("value_in.", side("x", choice).Beside(side("xi", scenario)), e.Hidden).Above(0), 1)
}
