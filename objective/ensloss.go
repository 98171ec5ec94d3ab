package objective

import (
	"cmp"
	"math"
	"slices"

	"tributary/internal/base/rng"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "ensloss",
		Doc:   "another loss in every step, drawn among those that lead to the same classifier",
		Paper: "Dai, ICML 2025; statmlben/ensLoss losses.py",
		Formula: `With the margins s, by which the scores of the right of two classes lead, and normal numbers x, the derivatives by s are

    −exp(x), or −((1 + λx)₊)^(1/λ)

from floor on, in ascending order the least for the least margin, and over s where s > 1. λ begins with lambda and is drawn again from −1 to 1 every
period epochs.`,
		Notes: []string{
			"Its value is no loss: cross-entropy is reported.",
			"No gain was seen on small data, with wrong labels or without.",
		},
		Classes: 2, Estimate: true, Flat: true,
		Hypers: []optim.Hyper{
			number("lambda", 0, -1, 1, "first λ of the Box-Cox transformation"), number("period", 10, 1, inf, "epochs with the same λ"),
			number("floor", -1, -inf, 0, "least derivative"), number("shift", 1e-6, 0, 1, "taken from every derivative"),
		},
		Loss: func(b *Batch) tape.Value {
			side := b.tape.Full(len(b.Labels), 1, -1)
			for i, y := range b.Labels {
				side.Data()[i] = float64(2*y - 1)
			}
			margin := side.Mul(b.score("scores"))
			return margin.Mul(b.slopes(margin.Data()))
		},
	})
}

// slopes are the drawn derivatives by the margins.
func (b *Batch) slopes(margin []float64) tape.Value {
	lambda := b.Float("lambda")
	if period := b.moment.Epoch / uint64(b.Float("period")); period > 0 {
		lambda = 2*b.moment.Job.WithString("lambda").Float64(period) - 1
	}
	r := b.tape.Full(len(margin), 1, 0).Data()
	for i, x := range b.drawn("normals", len(margin), 1, rng.Key.Normal).Data() {
		if lambda == 0 {
			r[i] = -math.Exp(x)
		} else {
			r[i] = -math.Pow(max(0, 1+lambda*x), 1/lambda)
		}
		r[i] = max(r[i], b.Float("floor"))
	}
	slices.Sort(r)
	order := b.every(0, 1, len(margin))
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(margin[i], margin[j]) })
	out := b.tape.Full(len(margin), 1, 0)
	for rank, i := range order {
		g := r[rank]
		if margin[i] > 1 {
			g /= margin[i]
		}
		out.Data()[i] = g - b.Float("shift")
	}
	return out
}
