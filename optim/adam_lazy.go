package optim

func init() {
	Register(Def{
		Name:  "adam_lazy",
		Doc:   "Adam for tables: rows that no push names keep parameters and moments",
		Paper: "Kingma and Ba, ICLR 2015, arXiv:1412.6980; pytorch/pytorch torch/optim/sparse_adam.py",
		Formula: `With c₁ = 1 − β₁ᵗ, c₂ = 1 − β₂ᵗ it does, for every element that a push names,

    m ← β₁·m + (1−β₁)·g,  v ← β₂·v + (1−β₂)·g²
    w ← w − (lr·√c₂/c₁) · m / (√v + ε)`,
		Differs: []string{
			"Moments of what no push names do not decay: with a long absence they are those of the last visit.",
			"t counts the updates of the job, not the visits of a row. In PyTorch it counts those of a tensor; that is the same where every update brings the tensor a gradient, if an empty one.",
			"ε is added before the correction of v, unlike in adam.",
			"There is no weight decay: it would have to act on rows that are not named.",
		},
		Hypers: []Hyper{
			rate(1e-3),
			pair("betas", 0.9, 0.999, "decay rates of the two moments"),
			number("eps", 1e-8, 0, inf, "added to the root of the second moment"),
		},
		New32: newAdamLazy[float32],
		New64: newAdamLazy[float64],
	})
}

// adamLazy is Adam for row-sparse gradients, by the formula above.
//
// All other elements keep w, m and v: their moments do not decay. t counts the
// updates of the job and not those of an element. Epsilon is added before the
// correction of v. There is no weight decay. An element that is named with a
// zero gradient counts as any other.
//
// Out may be W; other overlaps are not allowed. A NaN or Inf in g reaches the
// same element of w, m and v and no other. Apply does not allocate.
//
// Kingma and Ba, "Adam", ICLR 2015, section 2, arXiv:1412.6980; as
// pytorch/pytorch torch/optim/sparse_adam.py.
type adamLazy[T Float] struct {
	adamHyper
	spec Spec
}

func newAdamLazy[T Float](v Values) (Rule[T], error) {
	r := &adamLazy[T]{spec: elementWise("adam_lazy", moments()...)}
	r.b1, r.b2 = v.Pair("betas")
	r.eps = v.Float("eps")
	r.spec.Runs = true
	return r, nil
}

// Spec returns the description of the update rule.
func (r *adamLazy[T]) Spec() *Spec { return &r.spec }

// Prepare stores the step size, which includes both of Adam's bias corrections, in k.Coef.
func (r *adamLazy[T]) Prepare(_ int, k *Step) {
	k.Coef = append(k.Coef[:0], hatStep(k.LR, r.b1, r.b2, k.T))
}

// Apply updates the span's moments and writes its parameters after an Adam step without weight decay to s.Out.
func (r *adamLazy[T]) Apply(_ int, k *Step, s *Span[T]) {
	hatApply(&r.adamHyper, T(k.Coef[0]), 1, s)
}
