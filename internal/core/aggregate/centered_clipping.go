package aggregate

import (
	"math"

	"tributary/internal/base/solve"
	"tributary/internal/base/vec"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "centered_clipping",
		Doc:     "the previous aggregate, plus the mean of the gradients' clipped differences from it",
		Paper:   "Karimireddy, He and Jaggi, ICML 2021, arXiv:2012.10333; byzfl aggregators.py",
		Formula: "The last result v, moved by the gradients' differences from it, each shortened to tau: v + Σ wᵢ·(gᵢ − v)·min(1, tau/‖gᵢ − v‖), L times (Karimireddy, He and Jaggi, arXiv:2012.10333).",
		Notes: []string{
			"Assumes gradients that change slowly, as running averages do, and a tau about as large as their noise.",
			"By examples wᵢ is the mass as a part of all.",
			"Not against a slow pull in one direction: f ranks move the centre by up to f/m·tau per step.",
		},
		By: ByUniform,
		Hypers: []optim.Hyper{
			{Name: "tau", Default: 100.0, Max: math.Inf(1), Doc: "most that a gradient may differ"},
			{Name: "L", Default: 1.0, Min: 1, Max: 1000, Doc: "how often the centre is moved"},
		},
		New32: newCenteredClipping[float32],
		New64: newCenteredClipping[float64],
	})
}

// centeredClipping moves the centre v, the last combination and 0 at first, L times by
//
//	v ← v + Σ wᵢ·(gᵢ − v)·min(1, tau/‖gᵢ − v‖)
//
// v stays a combination of the contributions and the old v, so only their
// distances are needed, or to move it more than once their products.
type centeredClipping[T optim.Float] struct {
	spec  Spec
	tau   float64
	moves int
}

func newCenteredClipping[T optim.Float](v Values) (Rule[T], error) {
	moves, err := v.count("centered_clipping", "L")
	pass := Pass{Sums: Distances}
	if moves > 1 {
		pass.Sums = Dots
	}
	return &centeredClipping[T]{Spec{Name: "centered_clipping", By: v.By, Passes: []Pass{pass},
		Slots: []Slot{{Name: "center", Summed: true}}, Coef: func(int) int { return 1 }, Combines: true},
		v.Float("tau"), moves}, err
}

// Spec returns the description of the aggregation rule.
func (r *centeredClipping[T]) Spec() *Spec { return &r.spec }

// Solve implements [Solver]. The centre's own coefficient is k.Coef[0].
func (r *centeredClipping[T]) Solve(k *Step) {
	sums, m, total := Triangle(k.Sums[0]).matrix(k.M+1), k.M, solve.Sum(k.Mass)
	if k.Idle = !(total > 0); k.Idle {
		return
	}
	c := make([]float64, m+1) // of the contributions and the old centre; their sum is 1
	c[m] = 1
	squares := sums[m] // distances from the old centre
	for range r.moves {
		if r.moves > 1 {
			squares = gaps(sums, c)
		}
		next, moved := make([]float64, m+1), 0.0
		for i := range m {
			f := k.Mass[i] / total
			if dist := math.Sqrt(squares[i]); dist > r.tau {
				f = float64(f * (r.tau / dist))
			}
			next[i] = f
			moved += f
		}
		for i := range c {
			c[i] = float64(c[i]*(1-moved)) + next[i]
		}
	}
	copy(k.Weights, c[:m])
	k.Coef[0] = c[m]
}

// Combine writes the weighted sum of the rows to s.Out. If the rule keeps a center, it adds a multiple of the old
// center and stores the result as the new one.
func (r *centeredClipping[T]) Combine(k *Step, s *Span[T]) {
	vec.Combine(s.Out, s.Rows, k.Weights)
	if len(s.Slots) > 0 {
		vec.AddScaled(s.Out, s.Out, T(k.Coef[0]), s.Slots[0][0])
		copy(s.Next[0][0], s.Out)
	}
}
