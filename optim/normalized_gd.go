package optim

import (
	"math"

	"tributary/internal/base/vec"
)

func init() {
	Register(Def{
		Name:  "normalized_gd",
		Doc:   "gradient descent with a step of bounded length: normalised or clipped by the norm over the model",
		Paper: "Cutkosky and Mehta, ICML 2020, arXiv:2002.03305; Zhang et al., ICLR 2020, arXiv:1905.11881; Chen et al., ICML 2023, arXiv:2303.02854",
		Formula: `With d = g, or with momentum μ the average m, and the norm taken over the whole model it does

    m ← μ·m + (1−μ)·g              (at the first update m ← g)
    w ← w − lr·d/‖d‖^power         (normalised; β-GD if power is below 1)
    w ← w − min(lr, lr·clip/‖d‖)·d (clip above 0)
    w ← w − lr/(γ + ‖d‖)·d         (gamma above 0)`,
		Differs: []string{
			"The norm is that of the whole model; a step without clip and gamma has the length lr·‖d‖^(1−power).",
			"With a momentum, the average starts at the first gradient, and it is its norm that counts.",
			"Clip is a norm of the gradient, up to which the step is plain gradient descent.",
			"A gradient of 0 moves nothing. There is no weight decay, which the bound would not hold for.",
		},
		Hypers: []Hyper{
			rate(0.01),
			number("momentum", 0, 0, Below1, "decay rate of an average of gradients, whose norm then counts; 0 means none"),
			number("clip", 0, 0, inf, "norm up to which the step is lr times the gradient; 0 means to normalise always"),
			number("gamma", 0, 0, inf, "added to the norm that the gradient is divided by; excludes clip"),
			number("power", 1, 0, 1, "power of the norm that the gradient is divided by; below 1 it excludes clip and gamma"),
		},
		New32: newNormalizedGD[float32],
		New64: newNormalizedGD[float64],
	})
}

// normalizedGD is normalised gradient descent, by the formula above.
//
// d = 0 moves nothing. There is no decay: it would not be a step of bounded
// length. The slot m exists only with momentum. Pass 0 adds up ‖d‖².
//
// Out may be W; other overlaps are not allowed. A NaN in g makes NaN of all
// parameters. Apply does not allocate.
//
// Cutkosky and Mehta, "Momentum Improves Normalized SGD", ICML 2020, Algorithm
// 1, arXiv:2002.03305; Zhang, He, Sra and Jadbabaie, "Why Gradient Clipping
// Accelerates Training", ICLR 2020, equations 3 to 6, arXiv:1905.11881.
type normalizedGD[T Float] struct {
	momentum, clip, gamma, power float64
	spec                         Spec
}

func newNormalizedGD[T Float](v Values) (Rule[T], error) {
	r := &normalizedGD[T]{momentum: v.Float("momentum"), clip: v.Float("clip"), gamma: v.Float("gamma"), power: v.Float("power")}
	if r.clip != 0 && r.gamma != 0 {
		return nil, &HyperError{"normalized_gd", "gamma", "normalized_gd: clip and gamma are two ways to bound the step: one of them must be 0"}
	}
	if r.power != 1 && (r.clip != 0 || r.gamma != 0) {
		return nil, &HyperError{"normalized_gd", "power", "normalized_gd: power, clip and gamma are three ways to bound the step: leave power at 1, or clip and gamma at 0"}
	}
	var slots []Slot
	if r.momentum != 0 {
		slots = []Slot{{Name: "m"}}
	}
	r.spec = elementWise("normalized_gd", slots...)
	r.spec.Phases[0].Passes = []Pass{{Reduce: []Reduction{{Name: "norm", Op: Sum, Over: Model}}}, {}}
	return r, nil
}

// Spec returns the description of the update rule.
func (r *normalizedGD[T]) Spec() *Spec { return &r.spec }

// Prepare stores the momentum factor and the step size in k.Coef. In pass 1 the step size normalizes or clips the
// update by the norm from pass 0.
func (r *normalizedGD[T]) Prepare(pass int, k *Step) {
	mu, step := r.momentum, 0.0
	if k.T == 1 {
		mu = 0
	}
	if pass == 1 {
		switch norm := math.Sqrt(k.Reduced[0][0][0]); {
		case r.clip != 0 && norm <= r.clip:
			step = k.LR
		case r.clip != 0:
			step = float64(k.LR * (r.clip / norm))
		case r.power != 1:
			step = perNorm(k.LR, Pow(norm, r.power))
		default:
			step = perNorm(k.LR, r.gamma+norm)
		}
	}
	k.Coef = append(k.Coef[:0], mu, step)
}

// perNorm is lr/norm, or 0 where there is nothing to normalise.
func perNorm(lr, norm float64) float64 {
	if norm == 0 {
		return 0
	}
	return lr / norm
}

// finite is x as a T, cut to what a float32 holds: the inverse of a norm of
// denormals may be more, and would make NaN of the zeros it multiplies.
func finite[T Float](x float64) T {
	if y := T(x); !math.IsInf(float64(y), 0) {
		return y
	}
	return T(math.MaxFloat32)
}

// Apply sums the squares of the direction, which is the gradient or its moving average, in pass 0. Pass 1 writes the
// parameters after a normalized or clipped step to s.Out.
func (r *normalizedGD[T]) Apply(pass int, k *Step, s *Span[T]) {
	n := len(s.W)
	checkLen(n, len(s.G[Grad]))
	if pass == 1 {
		checkLen(n, len(s.Out))
	}
	mu, step := T(k.Coef[0]), finite[T](k.Coef[1])
	if r.momentum == 0 {
		if pass == 0 {
			s.Sums[0][0] += vec.Dot(s.G[Grad], s.G[Grad])
		} else {
			vec.SubScaled(s.Out, s.W, step, s.G[Grad])
		}
		return
	}
	checkLen(n, len(s.Slots[0]))
	if pass == 1 {
		m := s.Slots[0]
		vec.Axpby(m, mu, m, 1-mu, s.G[Grad])
		vec.SubScaled(s.Out, s.W, step, m)
		return
	}
	var buf [tile]T
	for lo := 0; lo < n; lo += tile {
		hi := min(lo+tile, n)
		d := buf[:hi-lo]
		vec.Axpby(d, mu, s.Slots[0][lo:hi], 1-mu, s.G[Grad][lo:hi])
		s.Sums[0][0] += vec.Dot(d, d)
	}
}
