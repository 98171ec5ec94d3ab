package optim

import (
	"math"
	"slices"

	"tributary/internal/base/vec"
)

func init() {
	Register(Def{
		Name:  "cgo",
		Doc:   "competitive gradient optimization: each of two players steps with the other's answer in mind",
		Paper: "Vyas et al., ICML 2023, arXiv:2205.14232; AbhijeetiitmVyas/CompetitiveGradientOptim CGO.ipynb",
		Formula: `For min over x and max over y of f, with the mixed second derivative B, workers solve and push

    dx = (I + alpha²·B·Bᵀ)⁻¹·(∇ₓf + alpha·B·∇ᵧf)
    dy = ∇ᵧf − alpha·Bᵀ·dx
    x ← x − lr·dx,  y ← y + lr·dy

alpha = lr is competitive gradient descent, alpha = 0 descent-ascent.`,
		Differs: []string{
			"Each rank solves for its own batch by conjugate gradients, with two Hessian-vector products per iteration. That is exact for one rank; several ranks give the mean of their directions.",
		},
		Hypers: []Hyper{
			rate(0.04),
			number("alpha", 2, 0, inf, "how far a player expects the other to move"),
			count("cg", 10, 1, 1e4, "most iterations of conjugate gradients"),
			number("tolerance", 1e-6, 0, 1, "residual at which they stop, relative to the first"),
			flag("optimistic", false, "move by the direction one step ahead, with two pushes"),
		},
		New32: newCGO[float32],
		New64: newCGO[float64],
	})
}

func newCGO[T Float](v Values) (Rule[T], error) {
	r := &staged[T]{ahead: []float64{1}}
	if v.Bool("optimistic") {
		r.ahead = []float64{1, 1}
	}
	r.named("cgo").spec.Compete = Competition{v.Float("alpha"), v.Int("cg"), v.Float("tolerance")}
	return r, nil
}

// Competition configures how workers turn the gradient field of a two-player game into the direction that they push
// (competitive gradient optimization). With the zero value they push the field unchanged.
type Competition struct {
	Alpha      float64
	Iterations int
	Tolerance  float64
}

// Compete overwrites the gradient field (∇ₓf, −∇ᵧf) of a two-player game with the competitive direction (dx, −dy),
// which it finds iteratively. The first nx elements belong to x. hvp must overwrite out with the Hessian of f times v,
// with the mixed blocks negated, as differentiating twice through a gradient reversal gives. Compete returns the norm
// of the residual after each iteration.
func Compete[T Float](c Competition, field []T, nx int, hvp func(v, out []T)) (residuals []float64) {
	v, out, alpha := make([]T, len(field)), make([]T, len(field)), T(c.Alpha)
	ofY := func(y []T) []T { clear(v); copy(v[nx:], y); hvp(v, out); return out[:nx] } // −B·y
	ofX := func(x []T) []T { clear(v); copy(v, x); hvp(v, out); return out[nx:] }      // −Bᵀ·x
	dx, dy, r := field[:nx], field[nx:], make([]T, nx)
	vec.AddScaled(r, dx, alpha, ofY(dy))
	clear(dx)
	p, squares := slices.Clone(r), vec.Dot(r, r)
	for enough := float64(c.Tolerance * c.Tolerance * squares); len(residuals) < c.Iterations && squares != 0; {
		q := ofY(ofX(p))
		vec.AddScaled(q, p, T(alpha*alpha), q)
		step, before := T(squares/vec.Dot(p, q)), squares
		vec.AddScaled(dx, dx, step, p)
		vec.SubScaled(r, r, step, q)
		squares = vec.Dot(r, r)
		if residuals = append(residuals, math.Sqrt(squares)); squares <= enough {
			break
		}
		vec.AddScaled(p, r, T(squares/before), p)
	}
	vec.SubScaled(dy, dy, alpha, ofX(dx))
	return residuals
}
