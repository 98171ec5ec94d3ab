package optim

import "tributary/internal/base/vec"

func init() {
	Register(Def{
		Name:  "feddyn",
		Doc:   "server optimizer of FedDyn: the mean delta, and what keeps the clients' minima and the server's together",
		Paper: "Acar et al., ICLR 2021, arXiv:2111.04263, Algorithm 1",
		Formula: `It takes the mean of the deltas:

    h ← h − α·|S|/N·mean Δ     (S contributed, of N clients)
    w ← w + s·(mean Δ − h/α)   (s: the schedule, 1 without one)`,
		Differs: []string{"All clients have one alpha; the authors' code divides it by the client's share of the examples and clips gradients."},
		Hypers:  []Hyper{number("alpha", 0.1, 1e-12, inf, "how strongly local models are held back, by clients and server")},
		New32:   newFedDyn[float32],
		New64:   newFedDyn[float64],
	})
}

// fedDyn is the rule of the formula above.
//
// Out may be W; other overlaps are not allowed. It overwrites the deltas. Apply does
// not allocate.
type fedDyn[T Float] struct {
	spec  Spec
	alpha float64
}

func newFedDyn[T Float](v Values) (Rule[T], error) {
	return &fedDyn[T]{alpha: v.Float("alpha"), spec: Spec{Name: "feddyn", Slots: []Slot{{Name: "h"}},
		Phases: []Phase{{Needs: []Role{Delta}, Passes: []Pass{{}}}}}}, nil
}

// Spec returns the description of the update rule.
func (r *fedDyn[T]) Spec() *Spec { return &r.spec }

// Prepare stores in k.Coef the learning rate, alpha times the share of participating clients, and 1/alpha.
func (r *fedDyn[T]) Prepare(_ int, k *Step) {
	k.Coef = append(k.Coef[:0], k.LR, float64(r.alpha*k.Share), 1/r.alpha)
}

// Apply updates FedDyn's server state from the clients' mean change, corrects that change by the state, and writes the
// parameters moved by it to s.Out.
func (r *fedDyn[T]) Apply(_ int, k *Step, s *Span[T]) {
	delta, h := s.G[Delta], s.Slots[0]
	checkLen(len(s.W), len(s.Out), len(delta), len(h))
	vec.SubScaled(h, h, T(k.Coef[1]), delta)
	vec.SubScaled(delta, delta, T(k.Coef[2]), h)
	vec.AddScaled(s.Out, s.W, T(k.Coef[0]), delta)
}
