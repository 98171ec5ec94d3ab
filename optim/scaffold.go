package optim

import "tributary/internal/base/vec"

func init() {
	Register(Def{
		Name:  "scaffold",
		Doc:   "server optimizer of SCAFFOLD: the mean delta, and a control variate that takes the drift out of local steps",
		Paper: "Karimireddy et al., ICML 2020, arXiv:1910.06378, Algorithm 1",
		Formula: `It takes the mean of the deltas and of the changes of the clients' control variates, and hands c out with the parameters:

    w ← w + lr·mean Δ
    c ← c + |S|/N·mean Δc     (S contributed, of N clients)`,
		Differs: []string{
			"The control variate moves by the mean change times the part of all clients that counted, as in the paper. FedML divides one client's change, NVFlare weighs by local steps and leaves the part out.",
			"Option 2, variates from local steps, is the default.",
		},
		Hypers: []Hyper{
			rate(1),
			number("option", 2, 1, 2, "where a client's variate comes from: 1, its whole gradient at the server's parameters; 2, its local steps"),
		},
		New32: newScaffold[float32],
		New64: newScaffold[float64],
	})
}

// scaffold is the rule of the formula above.
//
// Out may be W; other overlaps are not allowed. Apply does not allocate.
type scaffold[T Float] struct{ spec Spec }

func newScaffold[T Float](v Values) (Rule[T], error) {
	if x := v.Float("option"); x != 1 && x != 2 {
		return nil, &HyperError{"scaffold", "option", "scaffold: option: want 1 or 2"}
	}
	return &scaffold[T]{Spec{Name: "scaffold", Slots: []Slot{{Name: "c"}}, Beside: "c",
		Phases: []Phase{{Needs: []Role{Delta, Control}, Passes: []Pass{{}}}}}}, nil
}

// Spec returns the description of the update rule.
func (r *scaffold[T]) Spec() *Spec { return &r.spec }

// Prepare stores the learning rate and the share of participating clients in k.Coef.
func (r *scaffold[T]) Prepare(_ int, k *Step) { k.Coef = append(k.Coef[:0], k.LR, k.Share) }

// Apply writes the parameters moved by the clients' mean change to s.Out, and updates the server's control variate.
func (r *scaffold[T]) Apply(_ int, k *Step, s *Span[T]) {
	checkLen(len(s.W), len(s.Out), len(s.G[Delta]), len(s.G[Control]), len(s.Slots[0]))
	vec.AddScaled(s.Out, s.W, T(k.Coef[0]), s.G[Delta])
	vec.AddScaled(s.Slots[0], s.Slots[0], T(k.Coef[1]), s.G[Control])
}
