// Package propose provides learned black-box optimizers: networks that an ordinary job trains on cheap functions, and
// that then propose where to evaluate an expensive function. examples/search trains and uses each of them.
package propose

import (
	"fmt"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"

	"tributary/internal/research/net"
	"tributary/tape"
)

// Function is a cost function to minimise. It returns a column vector with the cost of each row of x.
type Function func(x tape.Value) tape.Value

// Functions holds benchmark functions for training, by name. Each has its minimum, 0, at the origin.
var Functions = map[string]Function{
	"sphere": func(z tape.Value) tape.Value { return z.Mul(z).SumRows() },
	"abs":    func(z tape.Value) tape.Value { return z.Abs().SumRows() },
	"rastrigin": func(z tape.Value) tape.Value {
		return z.Mul(z).Sub(z.Scale(2 * math.Pi).Cos().Scale(10)).Plus(10).SumRows()
	},
}

// Shifted returns f with its minimum moved to shift. The returned function first clamps its input to [low, high].
func (f Function) Shifted(shift []float64, low, high float64) Function {
	return func(x tape.Value) tape.Value { return f(x.Clip(low, high).Sub(x.Tape().Matrix(1, len(shift), shift))) }
}

// B2Opt is a learned evolutionary optimizer: a stack of modules that each apply crossover, mutation and selection to a
// population.
//
// Li et al., "B2Opt", arXiv:2304.11787.
type B2Opt struct {
	Modules, Hidden int
	Shared          bool // all modules have the same weights
}

// Evolve passes the population x, which has one individual per row, through all modules to lower the cost f. It returns
// the new population.
func (b B2Opt) Evolve(n *net.Net, f Function, x tape.Value) tape.Value {
	cost, size := f(x), x.Rows()
	for module := range b.Modules {
		name := fmt.Sprintf("ob.%d.", module)
		if b.Shared {
			name = "ob."
		}
		order := make([]int, size)
		floats.ArgsortStable(slices.Clone(cost.Data()), order)
		x, cost = x.Gather(order), cost.Gather(order)
		fitness := cost.T().Softmax().T()
		byFitness := attention(n.Linear(name+"trm.q.0.", fitness, b.Hidden), n.Linear(name+"trm.k.0.", fitness, b.Hidden), x.Cols()).Softmax()
		byPlace, mix := n.Param(name+"trm.attn", size, size, net.Uniform(1)).Softmax(), n.Param(name+"trm.F", 1, 2, net.Uniform(1)).Softmax()
		crossed := byPlace.Mul(mix.Columns(0, 1)).Add(byFitness.Mul(mix.Columns(1, 2))).Dot(x)
		mutated := n.Linear(name+"mut.2.", n.Linear(name+"mut.0.", crossed, x.Cols()).Above(0), x.Cols())
		child := n.Number(0)
		for i, part := range []tape.Value{x, crossed, mutated} {
			child = child.Add(part.Mul(n.Param(fmt.Sprint(name, "f", i+1), size, 1, net.Uniform(1))))
		}
		childCost := f(child)
		stays := childCost.Sub(cost).Step(0)
		x, cost = child.Add(x.Sub(child).Mul(stays)), childCost.Min(cost)
	}
	return x
}

// Loss returns the training loss: the relative change in the mean cost f of the populations when they are evolved.
func (b B2Opt) Loss(n *net.Net, f Function, populations ...tape.Value) tape.Value {
	before, after := n.Number(0), n.Number(0)
	for _, x := range populations {
		before, after = before.Add(f(x).Mean()), after.Add(f(b.Evolve(n, f, x)).Mean())
	}
	return after.Sub(before).Div(before.Abs())
}

// attention are the logits of queries for keys.
func attention(q, k tape.Value, width int) tape.Value {
	return q.Dot(k.T()).Scale(1 / math.Sqrt(float64(width)))
}
