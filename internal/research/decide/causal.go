package decide

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"

	"tributary/internal/builtin/search"
)

// Hedge is the probability distribution over actions of the multiplicative weights algorithm.
type Hedge []float64

// NewHedge returns the uniform distribution over the given number of actions.
func NewHedge(actions int) Hedge { return slices.Repeat(Hedge{1 / float64(actions)}, actions) }

// Update shifts probability towards the actions with high rewards, at the learning rate rate. It clamps each reward to
// [floor, 1].
func (h Hedge) Update(rewards []float64, rate, floor float64) {
	for a, r := range rewards {
		h[a] *= math.Exp(-rate * (1 - min(max(r, floor), 1)))
	}
	floats.Scale(1/floats.Sum(h), h)
}

// Choose samples an action from the distribution, given a uniform random number u in [0, 1).
func (h Hedge) Choose(u float64) (action int) {
	for ; action < len(h)-1 && u >= h[action]; action++ {
		u -= h[action]
	}
	return action
}

// Node is a variable of a [Causal] graph. A Gaussian process models it as a function of some actions and some earlier
// nodes.
type Node struct {
	Actions, Parents []int
	// Lengths holds the length scale of each input as a fraction of its range, actions first.
	Lengths []float64
	// Variance and Noise are the signal and noise variances, as fractions of the variance of the outcomes.
	Variance, Noise float64
}

// Causal is a causal graph with known edges and unknown functions, whose last node is the reward. An adversary controls
// some of the actions. The learner chooses the others by running [Hedge] on [Causal.Bounds].
//
// "Adversarial Causal Bayesian Optimization", arXiv:2307.16625. The authors optimise the optimism of inner nodes with
// small networks; this implementation searches a grid.
type Causal struct {
	Nodes             []Node
	Actions, Outcomes [][]float64 // one entry per experiment so far; at least two
	Beta              float64     // width of the confidence bounds, in standard deviations
	Grid              []float64   // multiples of Beta to try at inner nodes, such as −1, 0, 1
}

// Bounds returns an upper confidence bound on the reward of each candidate. A candidate holds a value for every action.
func (c *Causal) Bounds(candidates [][]float64) ([]float64, error) {
	beliefs := make([]belief, len(c.Nodes))
	for k := range beliefs {
		if beliefs[k] = c.fit(k); beliefs[k] == nil {
			return nil, fmt.Errorf("node %d has experiments too close together for its noise: want more Noise", k)
		}
	}
	bounds := slices.Repeat([]float64{math.Inf(-1)}, len(candidates))
	for _, optimism := range Product(c.Grid, len(c.Nodes)-1) {
		for i, actions := range candidates {
			var y []float64
			for k, share := range append(optimism, 1) {
				mean, deviation := beliefs[k](actions, y)
				y = append(y, mean+c.Beta*share*deviation)
			}
			bounds[i] = max(bounds[i], y[len(y)-1])
		}
	}
	return bounds, nil
}

// belief predicts the mean and standard deviation of a node, given the actions and the preceding nodes.
type belief func(actions, nodes []float64) (mean, deviation float64)

func (c *Causal) fit(k int) belief {
	node := &c.Nodes[k]
	inputs := func(actions, nodes []float64) []float64 {
		return append(pick(actions, node.Actions), pick(nodes, node.Parents)...)
	}
	var x [][]float64
	var y []float64
	for i, outcome := range c.Outcomes {
		x, y = append(x, inputs(c.Actions[i], outcome)), append(y, outcome[k])
	}
	units := slices.Clone(node.Lengths)
	for j := range units {
		by := func(a, b []float64) int { return cmp.Compare(a[j], b[j]) }
		units[j] *= cmp.Or(slices.MaxFunc(x, by)[j]-slices.MinFunc(x, by)[j], 1)
	}
	for _, row := range x {
		floats.Div(row, units)
	}
	centre, spread := stat.MeanStdDev(y, nil)
	floats.AddConst(-centre, y)
	fitted := (&search.Process{Kernel: search.Matern52, Length: 1, Variance: node.Variance, Noise: math.Sqrt(node.Noise)}).Fit(x)
	if fitted == nil {
		return nil
	}
	return func(actions, nodes []float64) (float64, float64) {
		at := inputs(actions, nodes)
		mean, variance := fitted.Posterior([][]float64{y}, [][]float64{floats.DivTo(at, at, units)})
		return centre + mean[0][0], spread * math.Sqrt(max(0, variance[0]-node.Noise))
	}
}
