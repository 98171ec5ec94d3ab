package objective

import (
	"math"

	"tributary/optim"
	"tributary/tape"
)

// Preferences between samples of a diffusion model. A row is a noisy sample, and the column
// `predicted` the noise that the model sees in it.

func init() {
	registerAnswers(Def{
		Name:  "smpo_diffusion",
		Doc:   "DPO for diffusion models, with soft labels",
		Paper: "Lu et al., ICML 2025",
		Formula: `With e the mean squared error of the predicted noise less the reference's,

    −ln σ(−beta/2·scale·(2·preference − 1)·(e(chosen) − e(rejected)))`,
		Notes:   []string{"scale is in the authors' code and not in the paper. That code gives all pairs of a batch the preference of the first; this does not."},
		Hypers:  []optim.Hyper{strength(2000), number("scale", 10, 0, inf, "further factor of the margin")},
		Policy:  &Policy{World: "points"},
		Columns: withPairs("noise", "ref_err", "preference"),
	}, func(a answers) tape.Value {
		return a.logistic(a.margin(a.denoising()).Mul(a.Get("preference").Plus(-0.5)).Scale(-a.Float("scale")))
	})
	registerAnswers(Def{
		Name:  "seppo",
		Doc:   "sets preferred samples against those of an earlier diffusion model, which may be good, too",
		Paper: "Zhang et al., 2024",
		Formula: `With e the mean squared error of the predicted noise less the reference's, and s = −1 if e(chosen) > 0, else 1,

    −ln σ(−beta·(e(chosen) − s·e(generated)))`,
		Notes: []string{"The formula is as quoted in reviews, and beta is not checked against the paper.",
			"The paper draws its reference from seven earlier checkpoints; a built-in job has one, optimizer.shadow, and examples/pytorch/diffusion_seppo.py has all."},
		Hypers:  []optim.Hyper{strength(2000), {Name: "flip", Default: true, Doc: "false: s is always 1"}},
		Policy:  &Policy{World: "points"},
		Shadow:  follows(1, 30),
		Columns: []string{"chosen", "generated", "noise", "ref_err"},
	}, func(a answers) tape.Value {
		e := a.denoising()
		anchor, other := a.of("chosen", e), a.of("generated", e)
		if a.Hyper.Bool("flip") {
			other = a.either(anchor.Step(0), other.Neg(), other)
		}
		return a.logistic(other.Sub(anchor))
	})
	registerAnswers(Def{
		Name:  "step_spo",
		Doc:   "DPO between two outcomes of one denoising step",
		Paper: "Liang et al., arXiv:2406.04314",
		Formula: `With r = mean over coordinates of ((next − ref_mean)² − (next − mean)²)/(2·std²), clipped to ln(1 ± clip),

    −ln σ(beta·(r(chosen) − r(rejected)))`,
		Hypers:  []optim.Hyper{strength(10), ratioClip("clip", 0.1)},
		Policy:  &Policy{World: "points"},
		Columns: withPairs("next", "mean", "ref_mean", "std"),
	}, func(a answers) tape.Value {
		r := a.meanSquare(a.Get("ref_mean"), "next").Sub(a.meanSquare(a.Get("mean"), "next")).Div(a.squared(a.Get("std")).Scale(2))
		return a.logistic(a.margin(a.within(r, math.Log1p(-a.Float("clip")), math.Log1p(a.Float("clip")))))
	})
}

// meanSquare is the mean squared distance of each row from that of a column.
func (a answers) meanSquare(x tape.Value, column string) tape.Value {
	return a.squared(x.Sub(a.Get(column))).SumRows().Scale(1 / float64(x.Cols()))
}

// denoising is the model's error less the reference's.
func (a answers) denoising() tape.Value {
	return a.givenOr("err", func() tape.Value { return a.meanSquare(a.Get("predicted"), "noise") }).Sub(a.Get("ref_err"))
}
