package optim

import "tributary/internal/base/vec"

func init() {
	Register(Def{
		Name:  "exadam",
		Doc:   "Adam whose corrections of the two moments depend on each other, with the gradient beside the first",
		Paper: "Adly, arXiv:2412.20302; AhmedMostafa16/EXAdam exadam.py",
		Formula: `With c₁ = 1 − β₁ᵗ, c₂ = 1 − β₂ᵗ and decay λ it does, for every element,

    m ← β₁·m + (1−β₁)·g,  v ← β₂·v + (1−β₂)·g²
    d₁ = 1 + β₂ᵗ · v/(v+ε),  d₂ = 1 + β₁ᵗ · m²/(m²+ε)
    w ← w·(1 − lr·λ) − (lr/c₁) · (m + g)·d₁ / (√((v/c₂)·d₂) + ε)

With growing, the second term is multiplied by ln √(2·(t + 1)).`,
		Differs: []string{
			"The paper's first version has a step size that grows without bound, and its author withdrew that in the second. The default follows the second version, and growing the first.",
			"The gradient beside m is divided by 1 − β₁ᵗ as well (exadam.py).",
			"Weight decay is decoupled, lr·weight_decay.",
		},
		Hypers: append(adamHypers(1e-3, 1e-8, 0, "decoupled decay: w shrinks by lr·weight_decay"),
			flag("growing", false, "the step size grows with the logarithm of the update's number; the decay keeps lr")),
		New32: newEXAdam[float32],
		New64: newEXAdam[float64],
	})
}

// exadam is EXAdam, by the formula above.
//
// Tensors marked NoDecay have λ = 0.
//
// Out may be W; other overlaps are not allowed. A NaN or Inf in g reaches the
// same element of w, m and v and no other, and so does a gradient whose square
// overflows. ε must be above 0 where g, m and v are 0. Apply does not allocate.
//
// Adly, "EXAdam: The Power of Adaptive Cross-Moments", arXiv:2412.20302.
type exadam[T Float] struct {
	adamHyper
	growing bool
	spec    Spec
}

func newEXAdam[T Float](v Values) (Rule[T], error) {
	return &exadam[T]{adamValues(v), v.Bool("growing"), elementWise("exadam", moments()...)}, nil
}

// Spec returns the description of the update rule.
func (r *exadam[T]) Spec() *Spec { return &r.spec }

// Prepare stores EXAdam's step size, bias correction terms and weight decay factor in k.Coef.
func (r *exadam[T]) Prepare(_ int, k *Step) {
	p1, p2 := powInt(r.b1, k.T), powInt(r.b2, k.T)
	step := k.LR / (1 - p1)
	if r.growing {
		step = float64(step * (logReal(float64(2*k.T+2)) / 2))
	}
	k.Coef = append(k.Coef[:0], step, 1/(1-p2), p1, p2, 1-float64(k.LR*r.wd))
}

// Apply updates both moments and writes the parameters after an EXAdam step to s.Out.
func (r *exadam[T]) Apply(_ int, k *Step, s *Span[T]) {
	n := len(s.W)
	checkLen(n, len(s.Out), len(s.G[Grad]), len(s.Slots[0]), len(s.Slots[1]))
	c := vec.EXAdamCoef[T]{
		B1: T(r.b1), A1: T(1 - r.b1), B2: T(r.b2), A2: T(1 - r.b2), P1: T(k.Coef[2]), P2: T(k.Coef[3]),
		Step: T(k.Coef[0]), Root: T(k.Coef[1]), Eps: T(r.eps), Decay: T(k.Coef[4]),
	}
	if s.Tensor.Info.NoDecay {
		c.Decay = 1
	}
	vec.EXAdam(s.Out, s.W, s.G[Grad], s.Slots[0], s.Slots[1], &c)
}
