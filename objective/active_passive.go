package objective

import (
	"math"
	"strings"

	"tributary/optim"
	"tributary/tape"
)

// pairs are the combinations of an active and a passive loss, and the parts by themselves.
var pairs = []string{"nce+rce", "nce+mae", "nfl+rce", "nfl+mae", "ngce+mae", "ngce+rce", "sce", "ce", "nce", "rce", "mae", "gce", "ngce", "fl", "nfl"}

func init() {
	Register(Def{
		Name:  "active_passive",
		Doc:   "a loss that learns fast and one that resists wrong labels, added up",
		Paper: "Ma et al., ICML 2020, arXiv:2006.13554; HanxunH/Active-Passive-Losses loss.py",
		Formula: `alpha·active + beta·passive, with L = ln p, A = −ln 10⁻⁴ and q, gamma as given:

    ce    −L_y                            nce   L_y/Σ L
    gce   (1 − p_y^q)/q                   ngce  (1 − p_y^q)/(K − Σ p^q)
    fl    −(1 − p_y)^gamma·L_y            nfl   (1 − p_y)^gamma·L_y/Σ (1 − p)^gamma·L
    mae   1 − p_y                         rce   A·Σ_{k≠y} p

sce is alpha·ce + beta·rce.`,
		Notes: []string{
			"alpha and beta of the paper: 1 and 10 on MNIST, 1 and 1 on CIFAR-10.",
			"The factors (1 − p)^gamma are constants for the gradient, as in the authors' code; the paper differentiates them.",
		},
		Hypers: []optim.Hyper{
			{Name: "kind", Default: "nce+rce", Choices: pairs, Doc: "which two losses, or which one"}, number("alpha", 1, 0, inf, "weight of the active loss"), number("beta", 1, 0, inf, "weight of the passive loss"),
			number("q", 0.7, 1e-9, 1, "of gce and ngce"), number("gamma", 0.5, 0, inf, "of fl and nfl"),
		},
		Loss: func(b *Batch) tape.Value {
			kind := b.Hyper.String("kind")
			if kind == "sce" {
				kind = "ce+rce"
			}
			active, passive, both := strings.Cut(kind, "+")
			if !both {
				return b.part(active)
			}
			return b.part(active).Scale(b.Float("alpha")).Add(b.part(passive).Scale(b.Float("beta")))
		},
	})
}

// allowedSum sums each row over the classes that are not masked out. It is not 0 where only one class is left.
func (b *Batch) allowedSum(x tape.Value) tape.Value {
	if !b.Has(Allowed) {
		return x.SumRows()
	}
	return b.allowed(x).SumRows().Plus(-1e-100)
}

// part is one loss of each example.
func (b *Batch) part(name string) tape.Value {
	l := b.Get("logits").LogSoftmax()
	if l.Cols() == 1 {
		return l.SumRows() // 0, also where the formula is 0/0
	}
	ly := l.GatherCols(b.Labels)
	focal := func(l tape.Value) tape.Value { return l.Exp().Neg().Plus(1).Pow(b.Float("gamma")).Detach() }
	q := b.Float("q")
	power := func(l tape.Value, q float64) tape.Value { // of p, which counts as 10⁻⁷ at least
		least := math.Log(1e-7)
		return l.Mul(l.Step(least)).Add(l.Step(least).Neg().Plus(1).Scale(least)).Scale(q).Exp()
	}
	switch name {
	case "nce":
		return ly.Div(b.allowedSum(l))
	case "rce":
		return power(l, 1).SumRows().Sub(power(ly, 1)).Scale(-math.Log(1e-4))
	case "mae":
		return ly.Exp().Neg().Plus(1)
	case "gce":
		return power(ly, q).Neg().Plus(1).Scale(1 / q)
	case "ngce":
		return power(ly, q).Neg().Plus(1).Div(power(l, q).SumRows().Neg().Plus(float64(l.Cols())))
	case "fl":
		return focal(ly).Mul(ly).Neg()
	case "nfl":
		return focal(ly).Mul(ly).Div(b.allowedSum(focal(l).Mul(l)))
	}
	return ly.Neg() // ce
}
