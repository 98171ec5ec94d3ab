package aggregate

import (
	"math"
	"slices"

	"tributary/internal/base/portable"
	"tributary/internal/base/solve"
	"tributary/optim"
)

// spectral are the hyper-parameters of rules that weigh by the rank of the loss.
var spectral = []optim.Hyper{
	{Name: "risk", Default: "cvar", Choices: []string{"cvar", "extremile", "esrm", "mean"},
		Doc: "of the losses: the mean of the worst, the expected worst of several draws, or weights that grow exponentially"},
	{Name: "tail", Default: 0.5, Min: 1e-9, Max: 1, Doc: "cvar: the part of the gradients that counts"},
	{Name: "draws", Default: 2.0, Min: 1, Max: 1e6, Doc: "extremile: of how many draws the worst is expected"},
	{Name: "rho", Default: 2.0, Min: 1e-9, Max: 500, Doc: "esrm: how fast weights grow with the rank of the loss"},
	{Name: "shift_cost", Default: 0.0, Max: math.Inf(1), Doc: "cost of weights other than 1/m: above 0 they follow the losses without jumps"},
	{Name: "penalty", Default: "l2", Choices: []string{"l2", "neg_entropy"}, Doc: "how that cost is measured"},
}

func init() {
	Register(Def{
		Name:    "spectral_risk",
		Doc:     "the mean that minimises a spectral risk of the losses: the higher a rank's loss among all, the more it weighs",
		Paper:   "Mehta et al., Stochastic Optimization for Spectral Risk Measures, AISTATS 2023, arXiv:2212.05149",
		Formula: "Weights by the order of the losses, σ₁ ≤ … ≤ σ_m from the least to the greatest: the mean of the worst tail (cvar), i^r/m^r − (i−1)^r/m^r for r draws (extremile), or exponential in i/m (esrm). shift_cost ν makes them smooth: they maximise q·loss − ν·m·D(q, 1/m) over mixtures of orders of σ, with half the squared distance or the relative entropy for D (Mehta et al., arXiv:2212.05149).",
		Notes: []string{
			"Assumes one loss per rank. Without shift_cost weights jump when two losses pass each other, and of equal losses the highest rank's weighs most.",
			"Not against a rank that reports a high loss.",
		},
		Hypers: spectral,
		New: func(v Values) (Solver, error) {
			return &solver{Spec{Name: "spectral_risk", NeedsLoss: true, Once: true}, func(k *Step) {
				losses := make([]float64, k.M)
				for i := range losses {
					losses[i] = k.Rows[i].Loss
				}
				copy(k.Weights, spectralWeights(v, losses))
			}}, nil
		},
	})
}

// spectralWeights are the weights of losses that v asks for.
func spectralWeights(v Values, losses []float64) []float64 {
	n := len(losses)
	return riskWeights(losses, spectrum(v, n), float64(float64(n)*v.Float("shift_cost")), v.String("penalty"))
}

// spectrum returns the weights of n losses sorted from least to greatest, under the configured risk measure.
func spectrum(v Values, n int) []float64 {
	var below func(x float64) float64 // the mass of the part x of lowest losses
	switch v.String("risk") {
	case "cvar":
		tail := v.Float("tail")
		below = func(x float64) float64 { return max(0, x-(1-tail)) / tail }
	case "extremile":
		below = func(x float64) float64 { return portable.Pow(x, v.Float("draws")) }
	case "esrm":
		rho := v.Float("rho")
		below = func(x float64) float64 { return portable.Expm1(float64(rho*x)) / portable.Expm1(rho) }
	default:
		below = func(x float64) float64 { return x }
	}
	sigma := make([]float64, n)
	for i := range sigma {
		sigma[i] = below(float64(i+1)/float64(n)) - below(float64(i)/float64(n))
	}
	return sigma
}

// riskWeights maximises q·l − cost/2·‖q − 1/n‖² (l2), or the same with the relative
// entropy to 1/n, over all mixtures of orders of sigma. Without a cost the greatest
// loss has the greatest weight, and of equal losses the later one.
func riskWeights(losses, sigma []float64, cost float64, penalty string) []float64 {
	n, by := len(losses), order(losses)
	q := make([]float64, n)
	if cost < 1e-16 {
		for place, i := range by {
			q[i] = sigma[place]
		}
		return q
	}
	// Only differences of losses matter; this keeps them small.
	l := make([]float64, n)
	for place, i := range by {
		l[place] = (losses[i] - losses[by[n-1]]) / cost
	}
	if penalty == "l2" {
		x := slices.Clone(l)
		for i := range x {
			x[i] += 1/float64(n) - sigma[i]
		}
		for place, y := range solve.Isotonic(n, solve.Mean(x)) {
			q[by[place]] = l[place] - y + 1/float64(n)
		}
		return q
	}
	logs := make([]float64, n)
	for i, s := range sigma {
		logs[i] = portable.Log(s) // −Inf of 0
	}
	fit := solve.Isotonic(n, func(lo, hi int) float64 {
		return logSumExp(l[lo:hi]) - logSumExp(logs[lo:hi]) - portable.Log(float64(n))
	})
	for place, y := range fit {
		q[by[place]] = portable.Exp(l[place]-y) / float64(n)
	}
	return q
}

// logSumExp is log Σ exp(xᵢ).
func logSumExp(x []float64) float64 {
	top := slices.Max(x)
	if math.IsInf(top, -1) {
		return top
	}
	sum := 0.0
	for _, v := range x {
		sum += portable.Exp(v - top)
	}
	return top + portable.Log(sum)
}
