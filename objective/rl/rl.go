// Package rl registers the reinforcement learning objectives and provides the estimators that they share. Each
// objective is a formula over the columns of an environment's rollout (package world). If a batch already has a column
// that a formula would derive, such as logp or values, the formula uses that column.
package rl

import (
	"cmp"
	"math"
	"slices"

	"tributary/objective"
	"tributary/optim"
	"tributary/tape"
)

type (
	batch = objective.Batch
	value = tape.Value
)

// What objectives need of a world. Stored rollouts have no old_logp.
var (
	offPolicy = []string{"observations", "actions", "rewards"}
	onPolicy  = []string{"observations", "actions", "rewards", "old_logp"}
	withNext  = []string{"observations", "actions", "rewards", "next_logits"}
)

var inf = math.Inf(1)

func number(name string, x, lo, hi float64, doc string) optim.Hyper {
	return optim.Hyper{Name: name, Default: x, Min: lo, Max: hi, Doc: doc}
}

func count(name string, n, lo, hi int, doc string) optim.Hyper {
	return optim.Hyper{Name: name, Default: n, Min: float64(lo), Max: float64(hi), Doc: doc}
}

func list(name, doc string) optim.Hyper {
	return optim.Hyper{Name: name, Default: optim.List{}, Min: -1e30, Max: 1e30, Doc: doc}
}

// choice is a word; the first is the default.
func choice(name, doc string, words ...string) optim.Hyper {
	return optim.Hyper{Name: name, Default: words[0], Choices: words, Doc: doc}
}

// withDefaults returns hypers with other defaults for some.
func withDefaults(hypers []optim.Hyper, defaults map[string]any) []optim.Hyper {
	hypers = slices.Clone(hypers)
	for i := range hypers {
		if x, ok := defaults[hypers[i].Name]; ok {
			hypers[i].Default = x
		}
	}
	return hypers
}

// column is the batch's column of that name, which derive makes if there is none.
func column(b *batch, name string, derive func() value) value {
	if !b.Has(name) {
		b.Put(name, derive())
	}
	return b.Get(name)
}

func data(b *batch, name string) []float64 { return b.Get(name).Data() }

// Rows returns the n rows of x with the indexes from, from+stride, from+2·stride and so on.
func Rows(x tape.Value, from, stride, n int) tape.Value {
	rows := x.Tape().Ints(n)
	for i := range rows {
		rows[i] = from + i*stride
	}
	return x.Gather(rows)
}

func indices(x value) []int {
	out := x.Tape().Ints(len(x.Data()))
	for i, v := range x.Data() {
		out[i] = int(v)
	}
	return out
}

func square(x value) value { return x.Mul(x) }

func mse(a, b value) value { return square(a.Sub(b)).Mean() }

// not is 1 − x.
func not(x value) value { return x.Neg().Plus(1) }

// moments are the mean and the standard deviation, whose divisor is n − lost.
func moments(x []float64, lost int) (mean, std float64) {
	for _, v := range x {
		mean += v
	}
	mean /= float64(max(1, len(x)))
	for _, v := range x {
		std += (v - mean) * (v - mean)
	}
	return mean, math.Sqrt(std / float64(max(1, len(x)-lost)))
}

// withOne appends a column of ones.
func withOne(x value) value { return x.ConcatCols(x.Tape().Full(x.Rows(), 1, 1)) }

// norm is the length of each row.
func norm(x value) value { return square(x).SumRows().Sqrt() }

func huber(e value, delta float64) value {
	inner := e.Clip(-delta, delta)
	return inner.Mul(e.Sub(inner.Scale(0.5)))
}

// meanBy is a weighted mean, and 0 if nothing has weight.
func meanBy(x, weights value) value {
	return x.Mul(weights).Sum().Scale(1 / cmp.Or(weights.Sum().Float(), 1))
}

// mask is 1 for the rows that count: all, unless the batch says otherwise.
func mask(b *batch) value {
	return column(b, "mask", func() value { return b.Tape().Full(b.Get("old_logp").Rows(), 1, 1) })
}

// mapped is f of each element, without a derivative.
func mapped(x value, f func(float64) float64) value {
	y := x.Tape().Full(x.Rows(), x.Cols(), 0)
	for i, v := range x.Data() {
		y.Data()[i] = f(v)
	}
	return y
}

// withSlope is y with the derivative slope by x.
func withSlope(y, x, slope value) value { return y.Detach().Add(x.Sub(x.Detach()).Mul(slope.Detach())) }

// gradient returns the gradient of the sum of y with respect to x.
func gradient(y, x value) value { return tape.Grad(nil, y.Sum(), x)[0] }
