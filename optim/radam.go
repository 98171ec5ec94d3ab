package optim

import (
	"math"

	"tributary/internal/base/vec"
)

func init() {
	Register(Def{
		Name:  "radam",
		Doc:   "Adam that rectifies the variance of its early steps, in place of a warm-up",
		Paper: "Liu et al., ICLR 2020, arXiv:1908.03265; pytorch/pytorch torch/optim/radam.py",
		Formula: `With c₁ = 1 − β₁ᵗ, c₂ = 1 − β₂ᵗ, decay λ, ρ∞ = 2/(1−β₂) − 1 and ρ = ρ∞ − 2t·β₂ᵗ/c₂ it does, for every element,

    g ← g + λ·w, or with decoupled_weight_decay w ← (1 − lr·λ)·w
    m ← β₁·m + (1−β₁)·g,  v ← β₂·v + (1−β₂)·g²
    w ← w − lr/c₁ · m                                                      if ρ ≤ 5
    w ← w − lr/c₁ · m · √((ρ−4)(ρ−2)ρ∞ / ((ρ∞−4)(ρ∞−2)ρ)) · √c₂/(√v + ε)   otherwise`,
		Differs: []string{"Rectification begins above ρ = 5, as in PyTorch; the paper's algorithm has 4."},
		Hypers: append(adamHypers(1e-3, 1e-8, 0, "coupled (L2) decay, added to the gradient"),
			flag("decoupled_weight_decay", false, "decay the parameters as adamw does")),
		New32: newRAdam[float32],
		New64: newRAdam[float64],
	})
}

// radam is RAdam, by the formula above. Tensors marked NoDecay have λ = 0.
type radam[T Float] struct {
	adamHyper
	decoupled bool
	spec      Spec
}

func newRAdam[T Float](v Values) (Rule[T], error) {
	return &radam[T]{adamValues(v), v.Bool("decoupled_weight_decay"), elementWise("radam", moments()...)}, nil
}

// Spec returns the description of the update rule.
func (r *radam[T]) Spec() *Spec { return &r.spec }

// Prepare stores the bias-corrected step size and the factor of a rectified step in k.Coef. The factor is 0 before
// rectification begins.
func (r *radam[T]) Prepare(_ int, k *Step) {
	c2, limit, factor := biasCorrection(r.b2, k.count()), 2/(1-r.b2)-1, 0.0
	if rho := limit - 2*float64(k.count())*powInt(r.b2, k.count())/c2; rho > 5 {
		factor = math.Sqrt((rho - 4) * (rho - 2) * limit * c2 / ((limit - 4) * (limit - 2) * rho))
	}
	k.Coef = append(k.Coef[:0], k.LR/biasCorrection(r.b1, k.count()), factor)
}

// Apply updates both moments and writes the parameters after a RAdam step to s.Out.
func (r *radam[T]) Apply(_ int, k *Step, s *Span[T]) {
	n := len(s.W)
	checkLen(n, len(s.Out), len(s.G[Grad]), len(s.Slots[0]), len(s.Slots[1]))
	wd, keep := T(r.wd), T(1)
	if s.Tensor.Info.NoDecay {
		wd = 0
	} else if r.decoupled {
		wd, keep = 0, T(1-float64(k.LR*r.wd))
	}
	var buf [tile]T
	for lo := 0; lo < n; lo += tile {
		hi := min(lo+tile, n)
		out, m, v, g := s.Out[lo:hi], s.Slots[0][lo:hi], s.Slots[1][lo:hi], buf[:hi-lo]
		vec.AddScaled(g, s.G[Grad][lo:hi], wd, s.W[lo:hi])
		vec.Axpby(m, T(r.b1), m, T(1-r.b1), g)
		vec.AxpbySquare(v, T(r.b2), v, T(1-r.b2), g)
		vec.Scale(out, keep, s.W[lo:hi])
		if k.Coef[1] == 0 {
			vec.SubScaled(out, out, T(k.Coef[0]), m)
			continue
		}
		vec.RootScaled(g, v, 1, T(r.eps))
		vec.SubQuotient(out, out, T(k.Coef[0]*k.Coef[1]), m, g)
	}
}
