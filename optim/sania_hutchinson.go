package optim

import "tributary/internal/base/vec"

func init() {
	Register(Def{
		Name:  "sania_hutchinson",
		Doc:   "Polyak's step size in the metric of the Hessian's diagonal, as Hutchinson estimates it",
		Paper: "Abdukhakimov et al., 2023, arXiv:2312.17369; fxrshed/SANIA psps2.py",
		Formula: `With h = z·(H·z) for random signs z, the loss L that belongs to g, and a = max(1 − β, 1/t) it does
    D ← (1 − a)·D + a·h,  B = max(|D|, α)
    N = Σ g²/B over the whole model
    λ = 1 − √(1 − 2·L/N) if 2·L < N, else 1
    w ← w − η·λ·g/B`,
		Differs: []string{
			"The authors start D as the mean of 1,000 samples on all data. Here D is the plain mean of the samples so far, until their weight falls to 1 − β.",
			"η is the schedule's value for a rate of 1. The least loss is taken as 0.",
		},
		Hypers: []Hyper{
			saniaRate,
			number("beta", 0.999, 0, Below1, "decay rate of the average of the Hessian's diagonal"),
			number("alpha", 0.1, 1e-30, inf, "floor of the preconditioner"),
		},
		New32: newSANIAHutchinson[float32],
		New64: newSANIAHutchinson[float64],
	})
}

// saniaHutchinson is SANIA with Hutchinson's preconditioner, by the formula above. Pass 0 sums N.
//
// Out may be W; other overlaps are not allowed. A NaN in g or h makes NaN of the same element of w, and the other
// elements move by λ = 1. Apply does not allocate.
type saniaHutchinson[T Float] struct {
	spec            Spec
	lr, beta, floor float64
}

func newSANIAHutchinson[T Float](v Values) (Rule[T], error) {
	spec := saniaSpec("sania_hutchinson", Slot{Name: "D"})
	spec.Phases[0].Needs = []Role{Grad, HessDiag}
	return &saniaHutchinson[T]{spec, v.Float("lr"), v.Float("beta"), v.Float("alpha")}, nil
}

// Spec returns the description of the update rule.
func (r *saniaHutchinson[T]) Spec() *Spec { return &r.spec }

// Prepare stores in k.Coef the weight of the new sample and, in pass 1, the Polyak step size.
func (r *saniaHutchinson[T]) Prepare(pass int, k *Step) {
	step := 0.0
	if pass == 1 {
		step = float64(multiplier(k.LR, r.lr) * polyak(k.Loss, k.Reduced[0][0][0]))
	}
	k.Coef = append(k.Coef[:0], max(1-r.beta, 1/float64(k.T)), step)
}

// Apply sums the gradient's squared norm under the preconditioner in pass 0. Pass 1 updates the preconditioner and
// writes the parameters after a preconditioned step to s.Out.
func (r *saniaHutchinson[T]) Apply(pass int, k *Step, s *Span[T]) {
	n := len(s.W)
	checkLen(n, len(s.G[Grad]), len(s.G[HessDiag]), len(s.Slots[0]))
	if pass == 1 {
		checkLen(n, len(s.Out))
	}
	keep, take, step := T(1-k.Coef[0]), T(k.Coef[0]), T(k.Coef[1])
	var buf [tile]T
	for lo := 0; lo < n; lo += tile {
		hi := min(lo+tile, n)
		g, diagonal, divisor := s.G[Grad][lo:hi], s.Slots[0][lo:hi], buf[:hi-lo]
		next := divisor
		if pass == 1 {
			next = diagonal
		}
		vec.Axpby(next, keep, diagonal, take, s.G[HessDiag][lo:hi])
		vec.Abs(divisor, next)
		vec.MaxConst(divisor, divisor, T(r.floor))
		if pass == 0 {
			vec.Div(divisor, g, divisor)
			s.Sums[0][0] += vec.Dot(divisor, g)
		} else {
			vec.SubQuotient(s.Out[lo:hi], s.W[lo:hi], step, g, divisor)
		}
	}
}
