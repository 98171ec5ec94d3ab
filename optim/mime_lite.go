package optim

import "tributary/internal/base/vec"

func init() {
	Register(Def{
		Name:  "mime_lite",
		Doc:   "server optimizer of MimeLite: the mean delta, and a momentum of whole gradients that local steps apply",
		Paper: "Karimireddy et al., Mime, NeurIPS 2021, arXiv:2008.03606",
		Formula: `It takes the mean of the deltas and of the clients' whole gradients G at the parameters that they got, and hands u out with the parameters:

    w ← w + lr·mean Δ
    u ← β·u + (1−β)·mean G     (sum: β·u + mean G)`,
		Differs: []string{
			"The server's optimizer is momentum. convention sum is that of fedjax.",
			"Whole gradients are taken at the parameters that clients got; FedML takes them where local training ended.",
		},
		Hypers: []Hyper{
			rate(1),
			number("beta", 0.9, 0, Below1, "decay rate of the momentum"),
			word("convention", "ema", []string{"ema", "sum"}, "the new gradient counts 1−β, or 1 as in fedjax"),
		},
		New32: newMimeLite[float32],
		New64: newMimeLite[float64],
	})
}

// mimeLite is the rule of the formula above.
//
// Out may be W; other overlaps are not allowed. Apply does not allocate.
type mimeLite[T Float] struct {
	spec       Spec
	beta, keep float64
}

func newMimeLite[T Float](v Values) (Rule[T], error) {
	r := &mimeLite[T]{beta: v.Float("beta"), keep: 1, spec: Spec{Name: "mime_lite", Slots: []Slot{{Name: "u"}}, Beside: "u",
		Phases: []Phase{{Needs: []Role{FullGrad, Delta}, Passes: []Pass{{}}}}}}
	if v.String("convention") == "ema" {
		r.keep = 1 - r.beta
	}
	return r, nil
}

// Spec returns the description of the update rule.
func (r *mimeLite[T]) Spec() *Spec { return &r.spec }

// Prepare stores the learning rate in k.Coef.
func (r *mimeLite[T]) Prepare(_ int, k *Step) { k.Coef = append(k.Coef[:0], k.LR) }

// Apply writes the parameters moved by the clients' mean change to s.Out, and updates the server's momentum from the
// full-batch gradient.
func (r *mimeLite[T]) Apply(_ int, k *Step, s *Span[T]) {
	checkLen(len(s.W), len(s.Out), len(s.G[Delta]), len(s.G[FullGrad]), len(s.Slots[0]))
	vec.AddScaled(s.Out, s.W, T(k.Coef[0]), s.G[Delta])
	vec.Axpby(s.Slots[0], T(r.beta), s.Slots[0], T(r.keep), s.G[FullGrad])
}
