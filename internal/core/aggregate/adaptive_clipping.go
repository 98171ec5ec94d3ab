package aggregate

import (
	"math"

	"tributary/internal/base/portable"
	"tributary/optim"
)

func init() {
	unit := func(name string, def float64, doc string) optim.Hyper {
		return optim.Hyper{Name: name, Default: def, Max: 1, Doc: doc}
	}
	above := func(name string, def float64, doc string) optim.Hyper {
		return optim.Hyper{Name: name, Default: def, Min: 1e-30, Max: 1e30, Doc: doc}
	}
	Register(Def{
		Name:    "adaptive_clipping",
		Doc:     "the mean after outliers are zeroed and the other gradients are clipped to an adaptive norm",
		Paper:   "Andrew et al., NeurIPS 2021, arXiv:1905.03871; google-parfait/tensorflow-federated, robust_aggregator",
		Formula: "The mean behind two guards whose thresholds follow the gradients, as TensorFlow Federated's robust_aggregator has them (the thresholds are Andrew et al.'s, arXiv:1905.03871). What has an element beyond 2·z + 1 becomes zeros, whose examples count; then what is longer than C is shortened to C. After a step z is multiplied by exp(−zero_rate·(part of the gradients within z − zero_quantile)), C likewise. Each guard can be left out.",
		Notes: []string{
			"Assumes that most gradients are sound, and some steps until the thresholds have settled.",
			"By examples a mean by mass; thresholds are compared without it.",
			"Not against wrong directions, nor against many ranks that grow slowly: the thresholds follow them.",
		},
		By: ByExamples,
		Hypers: []optim.Hyper{
			{Name: "zeroing", Default: true, Doc: "leave out what has an element beyond twice the estimate, plus 1"},
			above("zero", 10, "first estimate of the greatest element"),
			unit("zero_quantile", 0.98, "part of the gradients below the estimate"),
			{Name: "zero_rate", Default: math.Ln10, Max: 100, Doc: "how fast it follows"},
			{Name: "clipping", Default: true, Doc: "shorten the others to the estimated norm"},
			above("clip", 1, "first estimate of the norm"),
			unit("clip_quantile", 0.8, "part of the gradients below the estimate"),
			{Name: "clip_rate", Default: 0.2, Max: 100, Doc: "how fast it follows"},
		},
		New: func(v Values) (Solver, error) {
			r := &adaptiveClipping{Spec{Name: "adaptive_clipping", By: v.By, Passes: []Pass{{Sums: Greatest}, {Sums: Norms}}, State: 2, Fold: FoldByNorm, Shortens: true, Once: true},
				threshold{v.Bool("zeroing"), v.Float("zero"), v.Float("zero_quantile"), v.Float("zero_rate")},
				threshold{v.Bool("clipping"), v.Float("clip"), v.Float("clip_quantile"), v.Float("clip_rate")}}
			if !r.zero.on && !r.clip.on {
				return nil, &optim.HyperError{Rule: "adaptive_clipping", Name: "clipping", Text: "adaptive_clipping: neither zeroing nor clipping is left: want mean"}
			}
			return r, nil
		},
	})
}

// adaptiveClipping guards the mean by two thresholds that follow a quantile of the
// contributions' sizes. With z and C before the step,
//
//	max|gᵢ| > 2·z + 1:  gᵢ ← 0, but its examples count
//	‖gᵢ‖ > C:           gᵢ ← gᵢ·C/‖gᵢ‖
//	z ← z·exp(−zero_rate·(part with max|gᵢ| ≤ z − zero_quantile)),  C likewise by ‖gᵢ‖
//
// Its state is z and C, 0 before the first step.
type adaptiveClipping struct {
	spec       Spec
	zero, clip threshold
}

// threshold is an estimate of a quantile.
type threshold struct {
	on                    bool
	start, quantile, rate float64
}

// at is the threshold's value in a step that begins with state x.
func (t *threshold) at(x float64) float64 {
	if x == 0 {
		return t.start
	}
	return x
}

// next is the value after a step in which a part of the contributions was not above
// it. It stays a positive number.
func (t *threshold) next(now, below float64) float64 {
	return min(max(float64(now*portable.Exp(-float64(t.rate*(below-t.quantile)))), 1e-30), 1e30)
}

// Spec returns the description of the aggregation rule.
func (r *adaptiveClipping) Spec() *Spec { return &r.spec }

// Solve sets the weights of a mean that zeroes contributions with too large an element and clips those with too large a
// norm, as far as each is enabled. It writes the adapted thresholds to k.Next.
func (r *adaptiveClipping) Solve(k *Step) {
	if k.average(); k.Idle || len(k.Sums) < 2 {
		return
	}
	zero, clip := r.zero.at(k.State[0]), r.clip.at(k.State[1])
	if k.Reach = clip; !r.clip.on {
		k.Reach = float64(2*zero) + 1
	}
	small, short := 0.0, 0.0
	for i := range k.M {
		greatest, norm := k.Sums[0][i], math.Sqrt(k.Sums[1][i])
		if greatest <= zero {
			small++
		}
		if r.zero.on && greatest > float64(2*zero)+1 {
			k.Weights[i], k.Own[i], norm = 0, 0, 0
		}
		if norm <= clip {
			short++
		} else if r.clip.on {
			k.Weights[i] = float64(k.Weights[i] * (clip / norm))
			k.Own[i] = float64(k.Own[i] * (clip / norm))
		}
	}
	k.Next[0], k.Next[1] = r.zero.next(zero, small/float64(k.M)), r.clip.next(clip, short/float64(k.M))
}
