package optim

import "tributary/internal/base/vec"

func init() {
	Register(Def{
		Name:  "runge_kutta",
		Doc:   "follows the gradient field of a game more closely, with 2 or 4 gradients per update, which allows larger rates",
		Paper: "Acuna et al., ICLR 2022, arXiv:2202.05352",
		Formula: `Workers push the field V of the same batch at each stage. With V₁ = V(w),

    order 2    w ← w − lr·(V₁ + V(w − lr·V₁))/2
    midpoint   w ← w − lr·V(w − lr/2·V₁)
    order 4    V₂ = V(w − lr/2·V₁), V₃ = V(w − lr/2·V₂), V₄ = V(w − lr·V₃)
               w ← w − lr·(V₁ + 2V₂ + 2V₃ + V₄)/6`,
		Differs: []string{"The authors published no code. Order 2 is Heun's method, order 4 the classical one."},
		Hypers:  []Hyper{rate(0.1), count("order", 2, 2, 4, "2 or 4: pushes per update"), flag("midpoint", false, "the midpoint method of order 2")},
		New32:   newRungeKutta[float32],
		New64:   newRungeKutta[float64],
	})
	Register(Def{
		Name:  "extragradient",
		Doc:   "for games: looks one step ahead and moves by the gradient there",
		Paper: "Korpelevich, Ekonomika i Matematicheskie Metody 12, 1976; Yoon and Ryu, ICML 2021, arXiv:2102.07922",
		Formula: `Workers push the field V of the same batch twice:

    w ← u − lr·V(u − lr·V(w))

where u = w or, anchored at the start a, u = w + (a − w)/(t + 1).`,
		Differs: []string{"With project, the point ahead is projected too."},
		Hypers:  []Hyper{rate(0.1), flag("anchored", false, "extra anchored gradient: a fading pull to the start")},
		New32:   newExtragradient[float32],
		New64:   newExtragradient[float64],
	})
}

// staged is an explicit Runge-Kutta method in which each stage starts from the parameters
// along the gradient before. Its slot is the start if it is anchored, or the weighted sum of
// the gradients within an update, which is 0 between updates.
type staged[T Float] struct {
	spec     Spec
	ahead    []float64 // by phase: how far its point is, in steps
	weights  []float64 // of the gradients in the update; nil: the last alone counts
	anchored bool
}

func (r *staged[T]) named(name string) *staged[T] {
	r.spec = Spec{Name: name, Game: true}
	for range r.ahead {
		r.spec.Phases = append(r.spec.Phases, Phase{Needs: []Role{Grad}, Passes: []Pass{{}}})
	}
	switch {
	case r.anchored:
		r.spec.Slots = []Slot{{Name: "start", FromParams: true}}
	case r.weights != nil:
		r.spec.Slots = []Slot{{Name: "sum", Transient: true}}
	}
	return r
}

func newRungeKutta[T Float](v Values) (Rule[T], error) {
	r := &staged[T]{ahead: []float64{1, 1}, weights: []float64{0.5, 0.5}}
	switch order, midpoint := v.Int("order"), v.Bool("midpoint"); {
	case order == 3 || order == 4 && midpoint:
		return nil, &HyperError{"runge_kutta", "order", "runge_kutta: order: want 2, or 4 without midpoint"}
	case order == 4:
		r.ahead, r.weights = []float64{0.5, 0.5, 1, 1}, []float64{1. / 6, 1. / 3, 1. / 3, 1. / 6}
	case midpoint:
		r.ahead, r.weights = []float64{0.5, 1}, nil
	}
	return r.named("runge_kutta"), nil
}

func newExtragradient[T Float](v Values) (Rule[T], error) {
	return (&staged[T]{ahead: []float64{1, 1}, anchored: v.Bool("anchored")}).named("extragradient"), nil
}

// Spec returns the description of the update rule.
func (r *staged[T]) Spec() *Spec { return &r.spec }

// Prepare stores the current stage's step size and the anchor's weight, 1/(k.T+1), in k.Coef.
func (r *staged[T]) Prepare(_ int, k *Step) {
	k.Coef = append(k.Coef[:0], float64(k.LR*r.ahead[k.Phase]), 1/float64(k.T+1))
}

// Apply runs one stage of a multi-stage step and writes the next stage's point, or the final parameters, to s.Out.
// Depending on the method, it accumulates the stages' weighted gradients or pulls toward an anchor.
func (r *staged[T]) Apply(_ int, k *Step, s *Span[T]) {
	from, g := s.W, s.G[Grad]
	checkLen(len(from), len(s.Out), len(g))
	switch {
	case r.anchored:
		from = pulled(s.Out, from, s.Slots[0], T(k.Coef[1]))
	case r.weights == nil:
	case k.Phase == 0:
		vec.Scale(s.Slots[0], T(r.weights[0]), g)
	case k.Phase < len(r.weights)-1:
		vec.AddScaled(s.Slots[0], s.Slots[0], T(r.weights[k.Phase]), g)
	default:
		vec.AddScaled(g, s.Slots[0], T(r.weights[k.Phase]), g)
		clear(s.Slots[0])
	}
	vec.SubScaled(s.Out, from, T(k.Coef[0]), g)
}
