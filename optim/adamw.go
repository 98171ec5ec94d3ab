package optim

import (
	"math"

	"tributary/internal/base/vec"
)

func init() {
	Register(Def{
		Name:  "adamw",
		Doc:   "Adam with decoupled weight decay",
		Paper: "Loshchilov and Hutter, ICLR 2019, arXiv:1711.05101; pytorch/pytorch torch/optim/adamw.py",
		Formula: `With c₁ = 1 − β₁ᵗ, c₂ = 1 − β₂ᵗ and decay λ it does, for every element,

    w ← w·(1 − lr·λ)
    m ← β₁·m + (1−β₁)·g,  v ← β₂·v + (1−β₂)·g²
    w ← w − (lr/c₁) · m / (√v/√c₂ + ε)`,
		Differs: differsAdamw,
		Hypers:  append(adamHypers(1e-3, 1e-8, 0.01, "decoupled decay: w shrinks by lr·weight_decay"), amsgradFlag()),
		New32:   newAdamW[float32],
		New64:   newAdamW[float64],
	})
}

// adamW is AdamW, by the formula above.
//
// As in PyTorch, and unlike the paper, the decay is scaled by the learning
// rate and not by the schedule's multiplier alone. Tensors marked NoDecay have
// λ = 0.
//
// Out may be W; other overlaps are not allowed. A NaN or Inf in g reaches the
// same element of w, m and v and no other. Apply does not allocate.
//
// Loshchilov and Hutter, "Decoupled Weight Decay Regularization", ICLR 2019,
// Algorithm 2, arXiv:1711.05101.
type adamW[T Float] struct {
	adamHyper
	spec Spec
}

func newAdamW[T Float](v Values) (Rule[T], error) {
	if v.Bool("amsgrad") {
		return newAMSGradW[T](v)
	}
	return &adamW[T]{adamValues(v), withOverrides(elementWise("adamw", moments()...), true)}, nil
}

// Spec returns the description of the update rule.
func (r *adamW[T]) Spec() *Spec { return &r.spec }

// Prepare stores AdamW's step size, second-moment bias correction and weight decay factor in k.Coef.
func (r *adamW[T]) Prepare(_ int, k *Step) {
	h := r.at(k)
	step := k.LR / biasCorrection(h.b1, k.count())
	root := 1 / math.Sqrt(biasCorrection(h.b2, k.count()))
	k.Coef = append(k.Coef[:0], step, root, 1-float64(k.LR*h.wd))
}

// Apply updates both moments and writes the parameters after an Adam step with decoupled weight decay to s.Out.
func (r *adamW[T]) Apply(_ int, k *Step, s *Span[T]) {
	h := r.at(k)
	c := adamCoef[T](&h, k, T(k.Coef[2]))
	if s.Tensor.Info.NoDecay {
		c.Decay = 1
	}
	vec.AdamW(s.Out, s.W, s.G[Grad], s.Slots[0], s.Slots[1], &c)
}

// differsAdamw says where adamw and adamw_paper differ from their papers.
var differsAdamw = []string{
	"In adamw weights shrink by lr·weight_decay (PyTorch). In the paper the decay is scaled by the schedule's multiplier alone and not by the base rate; adamw_paper does that.",
	"ε and √v of adamw are as in adam. adamw_paper adds ε before the correction of v, as the authors' adam.lua.",
	"Amsgrad of adamw is the maximum of amsgrad below, with the decay decoupled.",
}
