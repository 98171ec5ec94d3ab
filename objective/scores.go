package objective

import (
	"math"

	"tributary/optim"
	"tributary/tape"
)

// What formulas about the scores of classes have in common.

// number is a hyper-parameter from lo up to hi.
func number(name string, value, lo, hi float64, doc string) optim.Hyper {
	return optim.Hyper{Name: name, Default: value, Min: lo, Max: hi, Doc: doc}
}

var inf = math.Inf(1)

// crossEntropy is −ln p_y of each example.
func (b *Batch) crossEntropy() tape.Value {
	z := b.Get("logits")
	return z.LogSumExp().Sub(z.GatherCols(b.Labels))
}

// Allowed is the name of an optional column with the shape of the logits. It is 0 for the classes that are masked out,
// whose logits are far below the others, and 1 elsewhere.
const Allowed = "allowed"

// allowed returns x, which has a number for each class, with 0 for the classes that are masked out.
func (b *Batch) allowed(x tape.Value) tape.Value {
	if !b.Has(Allowed) {
		return x
	}
	return x.Mul(b.Get(Allowed))
}

// first is the number of the greatest element of each row, the first among equals.
func first(z tape.Value) []int {
	best, k := z.Tape().Ints(z.Rows()), z.Cols()
	for i := range best {
		for j, x := range z.Data()[i*k : (i+1)*k] {
			if x > z.Data()[i*k+best[i]] {
				best[i] = j
			}
		}
	}
	return best
}

func logf(x float64) float64 { return math.Log(x) }

// score is the named column or, if the batch has none, by how much the second of two
// classes leads: the log-odds of an event, or a forecast.
func (b *Batch) score(column string) tape.Value {
	if b.Has(column) {
		return b.Get(column)
	}
	return b.lead()
}

// repeated returns the batch's labels with each one repeated the given number of times in a row.
func (b *Batch) repeated(times int) []int {
	out := b.tape.Ints(len(b.Labels) * times)
	for i := range out {
		out[i] = b.Labels[i/times]
	}
	return out
}

// every are the numbers from `from` on in steps, n of them.
func (b *Batch) every(from, step, n int) []int {
	out := b.tape.Ints(n)
	for i := range out {
		out[i] = from + i*step
	}
	return out
}
