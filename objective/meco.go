package objective

import (
	"fmt"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "meco",
		Doc:   "learns a density that does not add up to 1, from data and noise, by its likelihood",
		Paper: "Jiang et al., ICML 2023, arXiv:2306.07485",
		Formula: `With f the score of class 1, the data, less that of class 0, the noise, and q the noise's density,

    −mean_data f + ln u, u ← (1 − gamma)·u + gamma·mean_noise exp(f)/q`,
		Notes: []string{
			"It learns f = ln p + constant; objective.log_u is that constant.",
			"The column log_density is ln q. Without it f becomes the logarithm of p/q, the ratio of the two densities.",
			"The paper's momentum is the optimizer's: sgd with momentum and dampening 0.9.",
			"Each rank adds its noise to ln u, and servers take the mean of the logarithms.",
			"The noise must cover the data, or the parameters run away.",
		},
		Hypers:   []optim.Hyper{number("gamma", 0.1, 1e-9, 1, "share of the newest batch in u")},
		Optional: []string{"log_density"}, Classes: 2,
		Estimate: true, Unweighted: true,
		Own: func(optim.Values, int) []layout.Tensor {
			return []layout.Tensor{{Name: "log_u", Shape: []int{1, 1}, Len: 1, Buffer: true}}
		},
		Start: func(b *Batch) {
			if f, ok := b.noise(); ok {
				b.Set("log_u", f.meanExp())
			}
		},
		Answer: func(b *Batch) tape.Value {
			f := b.lead().Sub(b.Get("log_u"))
			return f.Scale(0).ConcatCols(f)
		},
		Loss: func(b *Batch) tape.Value {
			g, data := b.Float("gamma"), b.lead().Gather(b.where(1)).Mean()
			log, slope := b.Get("log_u").Detach(), b.tape.Number(0)
			if f, ok := b.noise(); ok {
				mixed := log.Plus(logf(1 - g))
				if g == 1 {
					mixed = f.meanExp()
				} else {
					mixed = mixed.ConcatCols(f.meanExp().Plus(logf(g))).LogSumExp()
				}
				log = mixed.Detach()
				slope = f.Sub(log).Exp().Mean()
			}
			b.Set("log_u", log)
			return steered(log.Sub(data), slope.Sub(data))
		},
	})
	Register(Def{
		Name:  "nce",
		Doc:   "learns a density that does not add up to 1 by telling data from noise",
		Paper: "Gutmann and Hyvärinen, AISTATS 2010",
		Formula: `With f the score of class 1, the data, less that of class 0, the noise, the noise's density q and a constant c,

    mean_data σ(−d) + nu·mean_noise σ(d), d = f + c − ln q − ln nu, σ = softplus`,
		Notes:    []string{"The column log_density is ln q; without it f + c becomes the logarithm of p/q.", "The baseline of meco, which needs fewer steps where data and noise are far apart."},
		Hypers:   []optim.Hyper{number("nu", 1, 1e-9, inf, "rows of noise for each of data")},
		Optional: []string{"log_density"}, Classes: 2, Unweighted: true,
		Own: func(optim.Values, int) []layout.Tensor {
			return []layout.Tensor{{Name: "constant", Shape: []int{1, 1}, Len: 1, NoDecay: true}}
		},
		Answer: func(b *Batch) tape.Value {
			d := b.lead().Add(b.Get("constant"))
			return d.Scale(0).ConcatCols(d)
		},
		Loss: func(b *Batch) tape.Value {
			nu := b.Float("nu")
			d := b.ratio().Add(b.Get("constant")).Plus(-logf(nu))
			return d.Gather(b.where(1)).Neg().Softplus().Mean().Add(d.Gather(b.where(0)).Softplus().Mean().Scale(nu))
		},
	})
}

// lead is the score of class 1 less that of class 0.
func (b *Batch) lead() tape.Value {
	z := b.Get("logits")
	if z.Cols() != 2 {
		panic(fmt.Sprintf("objective: the loss is for 2 classes, and the scores are of %d", z.Cols()))
	}
	return z.Columns(1, 2).Sub(z.Columns(0, 1))
}

// ratio is lead less ln q.
func (b *Batch) ratio() tape.Value {
	if b.Has("log_density") {
		return b.lead().Sub(b.Get("log_density"))
	}
	return b.lead()
}

// noise is ratio of the examples of class 0, if there are any.
func (b *Batch) noise() (logs, bool) {
	of := b.where(0)
	return logs{b.ratio().Gather(of)}, len(of) > 0
}

// logs are logarithms.
type logs struct{ tape.Value }

// meanExp is the logarithm of the mean of what they are logarithms of.
func (x logs) meanExp() tape.Value { return x.T().LogSumExp().Plus(-logf(float64(x.Rows()))) }
