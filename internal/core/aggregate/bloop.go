package aggregate

import (
	"math"

	"tributary/internal/base/solve"
	"tributary/internal/base/vec"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "bloop",
		Doc:     "the mean, plus the component of an auxiliary rank's gradient that is orthogonal to the mean's running average",
		Paper:   "Hsieh et al., Careful with that Scalpel, ICML 2024, arXiv:2402.02998",
		Formula: "The mean g of the main loss, and λ times what the gradient a of an auxiliary loss has at right angles to e, the running average of g: g + λ·(a − (e·a)/(e·e)·e) (Hsieh et al., arXiv:2402.02998, algorithm 1). dynamic_barrier and pcgrad_ema are the variants of the authors' code.",
		Notes: []string{
			"Assumes that the rank named in auxiliary trains on the auxiliary loss, all others on the main one, which must not suffer.",
			"By examples g is the mean by mass.",
			"Not against an auxiliary gradient that is much longer than 1/λ times the main one.",
			"Differs: With rescale it multiplies by 1 + λ as the authors' code does, where the paper's meaning is to divide. Its averages begin with the first gradient or with zeros, not at random.",
		},
		By: ByExamples,
		Hypers: []optim.Hyper{
			{Name: "auxiliary", Default: 0.0, Max: 1e9, Doc: "the rank that takes gradients of the auxiliary loss; all others take the main one"},
			{Name: "kind", Default: "bloop", Choices: []string{"bloop", "dynamic_barrier", "pcgrad_ema"},
				Doc: "always at right angles; up to how much the main gradient can repay; or each against the other's average, only where they conflict"},
			{Name: "ema", Default: 0.1, Max: 1, Doc: "how fast the averages follow"},
			{Name: "lambda", Default: 0.1, Min: 1e-9, Max: math.Inf(1), Doc: "what the auxiliary gradient counts"},
			{Name: "ratio_only", Default: false, Doc: "take the projection from the main gradient and not from its average"},
			{Name: "rescale", Default: false, Doc: "times 1 + lambda as in the reference code; pcgrad_ema: divided by it"},
			{Name: "start", Default: "grad", Choices: []string{"grad", "zeros"}, Doc: "what the averages begin with"},
		},
		New32: newBloop[float32],
		New64: newBloop[float64],
	})
}

// bloop keeps e, a running average of the main gradient g, and with the auxiliary
// gradient a steps along
//
//	e ← e + ema·(g − e),  g + λ·(a − r·e)  with r = (e·a)/(e·e)
//
// In pcgrad_ema there is an average of a too, r is at most 0, and g is projected
// in the same way.
type bloop[T optim.Float] struct {
	spec               Spec
	kind               string
	ema, lambda        float64
	scale              float64
	ratioOnly, fromOwn bool
}

func newBloop[T optim.Float](v Values) (Rule[T], error) {
	aux, err := v.rank("bloop", "auxiliary")
	r := &bloop[T]{
		spec: Spec{Name: "bloop", By: v.By, Passes: []Pass{{Sums: Dots}}, Named: []Named{aux}, State: 1, Combines: true,
			Slots: []Slot{{Name: "main", Summed: true}}, Coef: func(int) int { return bloopCoefs }},
		kind: v.String("kind"), ema: v.Float("ema"), lambda: v.Float("lambda"), scale: 1,
		ratioOnly: v.Bool("ratio_only"), fromOwn: v.String("start") == "grad",
	}
	if r.kind == "pcgrad_ema" {
		r.spec.Slots = append(r.spec.Slots, Slot{Name: "auxiliary", Summed: true})
	}
	if v.Bool("rescale") {
		r.scale = 1 + r.lambda
		if r.kind == "pcgrad_ema" {
			r.scale = 1 / r.scale
		}
	}
	return r, err
}

// Scalars beside the weights: what the old averages and the new gradients count in
// the new averages, and what those count in the result.
const (
	bloopKeep = iota
	bloopMainOfMain
	bloopAuxOfMain // main gradient in the average of the auxiliary one, in the first step
	bloopAuxOfAux
	bloopMain
	bloopAux
	bloopCoefs
)

// bloopEps keeps the projection finite.
const bloopEps = 1e-7

// Spec returns the description of the aggregation rule.
func (r *bloop[T]) Spec() *Spec { return &r.spec }

// Solve computes the weights that add the auxiliary gradient to the mean gradient after projecting out a part along the
// mean gradient's moving average. It also sets the coefficients that update the averages.
func (r *bloop[T]) Solve(k *Step) {
	k.average()
	if k.Idle {
		return
	}
	// All vectors as combinations of the rows and the old averages.
	rows := len(k.Rows) + len(r.spec.Slots)
	g := Triangle(k.Sums[0]).matrix(rows)
	main, aux := make([]float64, rows), make([]float64, rows)
	copy(main, k.Weights)
	aux[k.M] = 1
	c := k.Coef
	c[bloopKeep], c[bloopMainOfMain], c[bloopAuxOfAux] = 1-r.ema, r.ema, r.ema
	if r.fromOwn && k.State[0] == 0 { // both averages begin with the main gradient
		c[bloopKeep], c[bloopMainOfMain], c[bloopAuxOfMain] = 0, 1, 1-r.ema
	}
	k.Next[0] = 1
	average := func(slot int, ofMain, ofAux float64) []float64 {
		e := make([]float64, rows)
		for i := range e {
			e[i] = float64(ofMain*main[i]) + float64(ofAux*aux[i])
		}
		e[len(k.Rows)+slot] = c[bloopKeep]
		return e
	}
	along := func(e, x []float64) float64 { return solve.Dot(e, g.Times(x)) / (g.Quad(e) + bloopEps) }
	e := average(0, c[bloopMainOfMain], 0)
	ratio, own := along(e, aux), 1.0
	switch r.kind {
	case "dynamic_barrier":
		ratio = min(ratio, 1/r.lambda)
	case "pcgrad_ema":
		ratio = min(ratio, 0)
		c[bloopAux] = float64(-r.scale * min(along(average(1, c[bloopAuxOfMain], c[bloopAuxOfAux]), main), 0))
	}
	if r.ratioOnly {
		own -= float64(r.lambda * ratio)
	} else {
		c[bloopMain] = float64(-r.scale * r.lambda * ratio)
	}
	for i := range k.M {
		k.Weights[i] = float64(k.Weights[i] * own * r.scale)
	}
	k.Weights[k.M] = float64(r.lambda * r.scale)
}

// Combine writes the weighted sum of the rows and the updated moving averages to s.Out, and stores those averages, if
// the rule has any, in s.Next.
func (r *bloop[T]) Combine(k *Step, s *Span[T]) {
	vec.Combine(s.Out, s.Rows, k.Weights)
	if len(s.Slots) == 0 {
		return
	}
	// The main gradient is the sum of the contributions by their mass.
	total := solve.Sum(k.Mass)
	c, aux := k.Coef, s.Rows[k.M]
	for j := range s.Out {
		main := 0.0
		for i, m := range k.Mass {
			main += float64(m / total * float64(s.Rows[i][j]))
		}
		e := float64(c[bloopKeep]*float64(s.Slots[0][0][j])) + float64(c[bloopMainOfMain]*main)
		s.Next[0][0][j] = T(e)
		out := float64(s.Out[j]) + float64(c[bloopMain]*e)
		if len(s.Slots) > 1 {
			e = float64(c[bloopKeep]*float64(s.Slots[1][0][j])) + float64(c[bloopAuxOfMain]*main) + float64(c[bloopAuxOfAux]*float64(aux[j]))
			s.Next[1][0][j] = T(e)
			out += float64(c[bloopAux] * e)
		}
		s.Out[j] = T(out)
	}
}
