package optim

import (
	"math"

	"tributary/internal/base/vec"
)

func init() {
	Register(Def{
		Name:  "optimistic",
		Doc:   "optimistic mirror descent for games and drifting data: steps as if the last gradient came again",
		Paper: "Chen et al., JMLR 2024, arXiv:2302.04552; Popov, Mathematical Notes 28, 1980",
		Formula: `With the projection P of project, and a second sequence z that starts at w,

    z ← P(z − η_t·g)
    w ← P(z − η_{t+1}·g)

    constant          η_t = lr
    convex            η_t = lr·diameter/√(delta + 4·bound² + S),  S = Σ_{s<t} ‖g_s − g_{s−1}‖²
    strongly_convex   η_t = lr·2/(lambda·t)

With entropic, z holds logarithms and P is the softmax of each row.

exp_concave steps by lr·H⁻¹·g and projects onto a ball in the norm of H: z with H_t, w with H_{t+1}.

    H_t = (1 + b·bound²/2)·I + (b/2)·Σ_{s<t} g_s·g_sᵀ,  b = min(1/(4·bound·diameter), alpha)/2`,
		Differs: []string{
			"The paper's step sizes are those of lr 1. Those of strongly_convex and exp_concave are recalled: the paper's body could not be read again.",
			"With warm_start this is Popov's method and, without a set, w ← w − 2·lr·g + lr·(the g before).",
			"exp_concave has an H for each vector and each row of a matrix. Where those of a tensor would have over 65,536 entries (a vector of 256), they stay at H_1.",
		},
		Hypers: []Hyper{
			rate(0.1),
			word("mode", "constant", []string{"constant", "convex", "strongly_convex", "exp_concave"}, "how the step size is chosen"),
			flag("entropic", false, "multiplicative steps that keep each row a probability distribution"),
			flag("warm_start", false, "the first gradient is only a prediction and does not move z"),
			number("diameter", 1, 0, inf, "of the set, for convex and exp_concave"),
			number("bound", 1, 0, inf, "of the gradient's norm, for convex and exp_concave"),
			number("delta", 1, 1e-12, inf, "added under the root, for convex"),
			number("lambda", 1, 1e-12, inf, "strength of convexity, for strongly_convex"),
			number("alpha", 1, 1e-12, inf, "exp(−alpha·loss) is concave, for exp_concave"),
		},
		New32: newOptimistic[float32],
		New64: newOptimistic[float64],
	})
	Register(Def{
		Name:  "aog",
		Doc:   "accelerated optimistic gradient for games: a fading pull to the start makes the residual fall as 1/t",
		Paper: "Cai and Zheng, ICML 2023, arXiv:2301.13120, recalled",
		Formula: `With the projection P of project, the start a = z = P(w), and the update t from 1,

    z ← P(z − lr·g + (a − z)/t)        (not at the first update)
    w ← P(z − lr·g + (a − z)/(t + 1))

z is evaluated and saved.`,
		Differs: []string{
			"Recalled: the paper's body could not be read again. Tests check its bound on a bilinear game.",
			"The first update takes the gradient at the start, so update t + 1 is the paper's step t.",
		},
		Hypers: []Hyper{rate(0.1)},
		New32:  newAOG[float32],
		New64:  newAOG[float64],
	})
}

// optimistic is both rules above, without the projection of w, which [projected] adds. Its
// first slot is z; the second is the start of aog, or the last gradient of mode convex.
type optimistic[T Float] struct {
	spec           Spec
	set            Set // of z
	anchored, warm bool
	adaptive       bool
	// factor is η_t/lr, given the variation of the gradients before t.
	factor func(t, variation float64) float64
}

func constantFactor(_, _ float64) float64 { return 1 }

func newAOG[T Float](Values) (Rule[T], error) {
	r := &optimistic[T]{anchored: true, warm: true, factor: constantFactor,
		spec: elementWise("aog", Slot{Name: "z", FromParams: true}, Slot{Name: "start", FromParams: true})}
	r.spec.Eval = "z"
	return r.within(Set{}), nil
}

func newOptimistic[T Float](v Values) (Rule[T], error) {
	r := &optimistic[T]{warm: v.Bool("warm_start"), factor: constantFactor, spec: elementWise("optimistic", Slot{Name: "z", FromParams: true})}
	switch v.String("mode") {
	case "convex":
		diameter, floor := v.Float("diameter"), v.Float("delta")+float64(4*v.Float("bound")*v.Float("bound"))
		r.factor = func(_, variation float64) float64 { return diameter / math.Sqrt(floor+variation) }
		r.adaptive, r.spec.Slots = true, append(r.spec.Slots, Slot{Name: "g"}, Slot{Name: "variation", Class: Model})
	case "exp_concave":
		return newNewton[T](v)
	case "strongly_convex":
		lambda := v.Float("lambda")
		r.factor = func(t, _ float64) float64 { return 2 / (lambda * t) }
	}
	if v.Bool("entropic") {
		return keepIn(r.within(Set{Kind: logSoftmax}), Set{Kind: softmax}), nil
	}
	return r.within(Set{}), nil
}

// within returns the rule with z in a set, and the passes that this takes.
func (r optimistic[T]) within(c Set) Rule[T] {
	var first Pass
	if r.set, r.spec.Game = c, true; c.coupled() {
		first.Reduce = append(first.Reduce, Reduction{Name: "z to project", Op: Gather, Over: Tensor})
	}
	if r.adaptive {
		first.Reduce = append(first.Reduce, Reduction{Name: "variation", Op: Sum, Over: Model})
	}
	if first.Reduce != nil {
		r.spec.Phases = []Phase{{Needs: []Role{Grad}, Passes: []Pass{first, {}}}}
	}
	return &r
}

// Spec returns the description of the update rule.
func (r *optimistic[T]) Spec() *Spec { return &r.spec }

// Prepare implements [Rule]: step size and pull of z, then those of w.
func (r *optimistic[T]) Prepare(pass int, k *Step) {
	t, before, after := float64(k.T), 0.0, 0.0
	if r.adaptive {
		if before = k.Model[0]; pass == 1 {
			after = before + k.Reduced[0][len(k.Reduced[0])-1][0]
			k.Next[0] = after
		}
	}
	k.Coef = append(k.Coef[:0], float64(k.LR*r.factor(t, before)), 1/t, float64(k.LR*r.factor(t+1, after)), 1/(t+1))
	if r.warm && k.T == 1 {
		k.Coef[0] = 0
	}
}

// PrepareTensor projects the gathered tensor onto the constraint set before pass 1, if the set couples the tensor's
// elements.
func (r *optimistic[T]) PrepareTensor(pass int, _ *Step, ts *TensorState) {
	if pass == 1 && r.set.coupled() {
		r.set.projectGathered(ts, ts.Reduced[0][0])
	}
}

// Apply moves the base iterate by the gradient, within the constraint set, and writes a further, optimistic step from
// it to s.Out. This happens in the last pass; an earlier pass only collects sums or gathers the tensor.
func (r *optimistic[T]) Apply(pass int, k *Step, s *Span[T]) {
	z, g := s.Slots[0], s.G[Grad]
	checkLen(len(s.W), len(z), len(g))
	if pass < len(r.spec.Phases[0].Passes)-1 {
		r.reduce(k, s)
		return
	}
	checkLen(len(s.W), len(s.Out))
	if r.set.coupled() {
		s.fromTensor(z)
	} else if r.move(z, z, s, k.Coef); r.set.Kind == Box {
		vec.Clamp(z, z, T(r.set.Low), T(r.set.High))
	}
	switch {
	case r.adaptive:
		checkLen(len(g), len(s.Slots[1]))
		copy(s.Slots[1], g)
	case r.anchored && k.T == 1:
		copy(s.Slots[1], z)
	}
	r.move(s.Out, z, s, k.Coef[2:])
}

// reduce is the pass before the last.
func (r *optimistic[T]) reduce(k *Step, s *Span[T]) {
	if z := s.Slots[0]; r.set.coupled() {
		if r.set.Kind == logSoftmax && k.T == 1 {
			z = logarithms(s.Gathered[0], z)
		}
		r.move(s.Gathered[0], z, s, k.Coef)
	}
	if r.adaptive {
		sum := &s.Sums[len(s.Sums)-1][0]
		for i, g := range s.G[Grad] {
			d := float64(g) - float64(s.Slots[1][i])
			*sum += float64(d * d)
		}
	}
}

// move steps from z by the step size coef[0] and the pull coef[1].
func (r *optimistic[T]) move(dst, z []T, s *Span[T], coef []float64) {
	if r.anchored {
		z = pulled(dst, z, s.Slots[1], T(coef[1]))
	}
	vec.SubScaled(dst, z, T(coef[0]), s.G[Grad])
}

// pulled overwrites dst with z moved by a share of the way to start, and returns it.
func pulled[T Float](dst, z, start []T, share T) []T {
	checkLen(len(dst), len(z), len(start))
	for i, x := range z {
		dst[i] = x + T(share*(start[i]-x))
	}
	return dst
}
