package objective

import (
	"tributary/internal/base/rng"
	"tributary/optim"
	"tributary/tape"
)

func init() {
	Register(Def{
		Name:  "cfg_diffusion",
		Doc:   "trains a diffusion model for the guidance that its samples are drawn with",
		Paper: "Patel, Salamanca and Barba, arXiv:2311.00938, recalled",
		Formula: `With the noise e, the model's output c for the class and u for no class, and the guidance w, the mean over the coordinates of

    ((1 + w)·c − w·u − e)² + lambda_uncond·(u − e)²`,
		Notes: []string{
			"Recalled: whether u is a constant for the gradient, the second term and how w is drawn could not be read again.",
			"Scores are the coordinates of the noise: the data must have as many classes. It is worse than the usual loss where samples are drawn without guidance.",
		},
		Columns: []string{"noise", "unconditional"},
		Hypers: []optim.Hyper{
			number("guidance", 3, 0, inf, "w is drawn for each example, from 0 to this"), number("lambda_uncond", 0.5, 0, inf, "weight of the output for no class by itself"),
			{Name: "stop_uncond", Default: false, Doc: "u is a constant in the first term"},
		},
		Loss: func(b *Batch) tape.Value {
			c, u, e := b.Get("logits"), b.Get("unconditional"), b.Get("noise")
			w := b.drawn("w", c.Rows(), 1, func(k rng.Key, i uint64) float64 { return b.Float("guidance") * k.Float64(i) })
			guide := u
			if b.Hyper.Bool("stop_uncond") {
				guide = u.Detach()
			}
			r, alone := w.Plus(1).Mul(c).Sub(w.Mul(guide)).Sub(e), u.Sub(e)
			return r.Mul(r).Add(alone.Mul(alone).Scale(b.Float("lambda_uncond"))).SumRows().Scale(1 / float64(c.Cols()))
		},
	})
}
