package aggregate

import (
	"slices"
	"sync"

	"tributary/internal/base/solve"
	"tributary/internal/base/vec"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "nnm",
		Doc:     "nearest-neighbour mixing before another rule: each gradient becomes the mean of the m − f nearest to it, itself included",
		Paper:   "Allouah et al., Fixing by Mixing, AISTATS 2023, arXiv:2302.01772",
		Formula: "Before another rule, with its hyper, each gradient becomes the mean of the m − f nearest to it, itself included (Allouah et al., arXiv:2302.01772). The sums that the rule behind it needs follow from those of the gradients.",
		Notes: []string{
			"Assumes m ≥ 2f + 1. It makes robust rules work on ranks with different data.",
			"By examples neighbours count by mass, until they have that of m − f average ones, the last in part.",
			"Not against what defeats the aggregation rule behind it.",
		},
		By: ByUniform,
		Hypers: []optim.Hyper{
			faulty(1),
			{Name: "rule", Default: "median", Doc: "the aggregation rule that combines the mixed gradients"},
			{Name: "hyper", Default: optim.Settings{}, Doc: "hyper-parameters of that rule"},
		},
		New32: newNNM[float32],
		New64: newNNM[float64],
	})
}

// nnm solves another rule on mixed contributions, whose sums follow from those of
// the contributions that came. Rules that only weigh see no mixture: their weights
// are shared out. For others every span is mixed.
//
// By examples, neighbours count until they have the mass of m − f average
// contributions, the last in part, and weigh by mass.
type nnm[T optim.Float] struct {
	spec, inner Spec
	rule        Rule[T]
	f           int
	pool        sync.Pool // of *mixture[T]
}

// mixture holds the step and the mixed rows that are passed to an inner rule with its own Combine.
type mixture[T optim.Float] struct {
	step Step
	span Span[T]
	all  []T
}

func newNNM[T optim.Float](v Values) (Rule[T], error) {
	f, err := v.tolerated("nnm", func(f int) int { return 2*f + 1 })
	if err != nil {
		return nil, err
	}
	c := Config{Rule: v.String("rule"), Hyper: v.Settings("hyper")}
	if d, ok := Lookup(c.Rule); ok && d.By != "" {
		c.By = v.By
	}
	rule, err := New[T](c, v.Ranks)
	if err != nil {
		return nil, err
	}
	r := &nnm[T]{rule: rule, f: f, inner: *rule.Spec()}
	for _, p := range r.inner.Passes {
		if p.Sums == Own || p.Sums == Greatest {
			return nil, &optim.HyperError{Rule: "nnm", Name: "rule", Text: "nnm: rule: " + c.Rule + " needs sums that cannot be had of mixed gradients"}
		}
	}
	r.spec = r.inner
	r.spec.Name, r.spec.By, r.spec.Fold, r.spec.Values = "nnm", v.By, NoFold, false
	r.spec.Passes = []Pass{{Sums: Distances}}
	if slices.ContainsFunc(r.inner.Passes, func(p Pass) bool { return p.Sums == Dots }) {
		r.spec.Passes = append(r.spec.Passes, Pass{Sums: Dots})
	}
	if r.inner.Combines {
		r.spec.Coef = func(rows int) int { return rows*(1+rows) + r.inner.coefs(rows) }
	}
	return r, nil
}

// Spec returns the description of the aggregation rule.
func (r *nnm[T]) Spec() *Spec { return &r.spec }

// Solve implements [Solver]. For a rule that combines by itself, k.Coef has its
// weights, the mixture by rows, and its own scalars.
func (r *nnm[T]) Solve(k *Step) {
	if len(k.Sums) < len(r.spec.Passes) {
		return
	}
	rows := len(k.Rows)
	mix := r.mix(k)
	inner := Step{T: k.T, Key: k.Key, Rows: k.Rows, M: k.M, Mass: k.Mass, State: k.State}
	for _, p := range r.inner.Passes {
		inner.Sums = append(inner.Sums, mixedSums(mix, k.Sums, p.Sums))
	}
	inner.clear(&r.inner)
	r.rule.Solve(&inner)
	for i, w := range inner.Weights {
		for j := range k.Weights {
			k.Weights[j] += float64(w * mix[i][j])
		}
	}
	k.Idle = inner.Idle
	copy(k.Next, inner.Next)
	if r.inner.Combines {
		at := copy(k.Coef, inner.Weights)
		for i := range rows {
			at += copy(k.Coef[at:], mix[i][:rows])
		}
		copy(k.Coef[at:], inner.Coef)
	}
}

// mix says, by rows, what the mixed contributions are made of. Named ranks and
// slots stay as they are.
func (r *nnm[T]) mix(k *Step) solve.Matrix {
	n := 0
	for n*(n+1)/2 < len(k.Sums[0]) {
		n++
	}
	mix, d := solve.NewMatrix(n), k.distances()
	for i := range mix {
		mix[i][i] = 1
		if i >= k.M {
			continue
		}
		total := 0.0
		part := k.take(order(d[i]), max(1, k.M-r.f))
		for j, p := range part {
			total += float64(p * k.Mass[j])
		}
		for j, p := range part {
			if total > 0 {
				mix[i][j] = p * k.Mass[j] / total
			}
		}
	}
	return mix
}

// mixedSums returns the sums of a pass over the rows mix·J, from the distances of the
// rows J and, for products, their own. As the rows of mix sum to 1, with E = mix·D·mixᵀ
// and n = mix·‖J‖² they are
//
//	‖zᵢ‖² = nᵢ − Eᵢᵢ/2,  ‖zᵢ − zⱼ‖² = Eᵢⱼ − (Eᵢᵢ + Eⱼⱼ)/2
func mixedSums(mix solve.Matrix, all [][]float64, of Sums) (sums []float64) {
	d, norms := Triangle(all[0]).apart(len(mix))
	if of == Dots {
		d = Triangle(all[1]).matrix(len(mix))
	}
	n, e := mix.Times(norms), make([][]float64, len(mix))
	for i := range e {
		e[i] = mix.Times(d.Times(mix[i]))
		for j := range i + 1 {
			switch {
			case of == Dots:
				sums = append(sums, e[i][j])
			case i == j:
				sums = append(sums, max(0, n[i]-e[i][i]/2))
			case of == Distances:
				sums = append(sums, max(0, e[i][j]-(e[i][i]+e[j][j])/2))
			}
		}
	}
	return sums
}

// Combine replaces each contribution by a mean of its nearest neighbors and combines the results with the inner rule.
// If the inner rule is a weighted sum, k.Weights already includes the mixing.
func (r *nnm[T]) Combine(k *Step, s *Span[T]) {
	if !r.inner.Combines {
		vec.Combine(s.Out, s.Rows, k.Weights)
		return
	}
	m, _ := r.pool.Get().(*mixture[T])
	if m == nil {
		m = &mixture[T]{}
	}
	rows, n := len(s.Rows), len(s.Out)
	coef := k.Coef[rows:]
	m.step = Step{T: k.T, Key: k.Key, Rows: k.Rows, M: k.M, Mass: k.Mass, State: k.State, Weights: k.Coef[:rows], Coef: coef[rows*rows:], Next: k.Next}
	if len(m.all) < k.M*n {
		m.all = make([]T, k.M*n)
	}
	mixed := m.span.Rows[:0]
	for i, x := range s.Rows {
		if i < k.M {
			x = m.all[i*n:][:n]
			vec.Combine(x, s.Rows, coef[i*rows:][:rows])
		}
		mixed = append(mixed, x)
	}
	m.span = *s
	m.span.Rows = mixed
	r.rule.Combine(&m.step, &m.span)
	m.span = Span[T]{Rows: mixed}
	r.pool.Put(m)
}
