package optim

import (
	"tributary/internal/base/portable"
	"tributary/internal/base/vec"
)

func init() {
	Register(Def{
		Name:  "exp_gradient",
		Doc:   "exponentiated gradient, for parameters that are probabilities, such as mixed strategies",
		Paper: "Kivinen and Warmuth, Information and Computation 132, 1997; google-deepmind/open_spiel adidas_utils/solvers/nonsymmetric/sgd.py",
		Formula: `For each vector, and each row of a matrix,

    w ← softmax(ln w − lr·g)`,
		Differs: []string{"A probability below 10⁻³⁷ counts as 10⁻³⁷, so that it can recover."},
		Hypers:  []Hyper{rate(0.1)},
		New32:   newExpGradient[float32],
		New64:   newExpGradient[float64],
	})
}

// expGradient is the step in the logarithms; [projected] takes the softmax.
type expGradient[T Float] struct{ spec Spec }

func newExpGradient[T Float](Values) (Rule[T], error) {
	r := &expGradient[T]{elementWise("exp_gradient")}
	r.spec.Game = true
	return keepIn[T](r, Set{Kind: softmax}), nil
}

// Spec returns the description of the update rule.
func (r *expGradient[T]) Spec() *Spec { return &r.spec }

// Prepare stores the learning rate in k.Coef.
func (r *expGradient[T]) Prepare(_ int, k *Step) { k.Coef = append(k.Coef[:0], k.LR) }

// Apply takes a gradient step on the logarithms of the parameters and writes the resulting logarithms to s.Out.
func (r *expGradient[T]) Apply(_ int, k *Step, s *Span[T]) {
	checkLen(len(s.W), len(s.Out), len(s.G[Grad]))
	vec.SubScaled(s.Out, logarithms(s.Out, s.W), T(k.Coef[0]), s.G[Grad])
}

// logarithms overwrites dst with those of probabilities, and returns it.
func logarithms[T Float](dst, p []T) []T {
	for i, x := range p {
		dst[i] = T(portable.Log(max(float64(x), 1e-37)))
	}
	return dst
}
