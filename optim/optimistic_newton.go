package optim

import (
	"fmt"
	"math"

	"tributary/layout"
)

// newton is the mode exp_concave of the rule optimistic. Pass 0 gathers z and g; every shard with
// a part of a tensor then takes the step of all its rows. H is floor·I plus the slot outer.
type newton[T Float] struct {
	spec          Spec
	floor, weight float64 // of I and of each g·gᵀ in H
	radius        float64 // +Inf without a ball
}

// mostPairs bounds the matrices of a tensor: a step takes the cube of a row's length.
const mostPairs = 1 << 16

var newtonOuter = Slot{Name: "outer", Class: RowPair}

func outerIn(t *layout.Tensor) *Slot {
	if RowPair.Values(t) > mostPairs {
		return nil
	}
	return &newtonOuter
}

func newNewton[T Float](v Values) (Rule[T], error) {
	for _, name := range []string{"entropic", "warm_start"} {
		if v.Bool(name) {
			return nil, &HyperError{"optimistic", name, "optimistic: " + name + " does not go with the mode exp_concave: leave out one of them"}
		}
	}
	bound := v.Float("bound")
	weight := min(1/(4*bound*v.Float("diameter")), v.Float("alpha")) / 4
	r := &newton[T]{floor: 1 + float64(weight*bound*bound), weight: weight, radius: math.Inf(1),
		spec: elementWise("optimistic", Slot{Name: "z", FromParams: true}, Slot{Name: newtonOuter.Name, Class: RowPair, By: outerIn})}
	r.spec.Game = true
	r.spec.Phases[0].Passes = []Pass{{Reduce: []Reduction{{Name: "z", Op: Gather, Over: Tensor}, {Name: "gradient", Op: Gather, Over: Tensor}}}, {}}
	r.spec.Idle = func(tensors []layout.Tensor) string {
		for i := range tensors {
			if t := &tensors[i]; !t.Buffer && outerIn(t) == nil {
				return fmt.Sprintf("%s is too large for the matrices of exp_concave, and takes constant steps", t.Name)
			}
		}
		return ""
	}
	return r, nil
}

// within returns the rule in a set.
func (r newton[T]) within(c Set) (Rule[T], error) {
	if c.Kind != Ball {
		return nil, fmt.Errorf("the mode exp_concave cannot project onto a %s: want a ball, or another mode", c.Kind)
	}
	r.spec.Within, r.radius = c, c.Radius
	return &r, nil
}

// Spec returns the description of the update rule.
func (r *newton[T]) Spec() *Spec { return &r.spec }

// Prepare empties k.Coef, because the rule needs no model-wide coefficients.
func (r *newton[T]) Prepare(_ int, k *Step) { k.Coef = k.Coef[:0] }

// PrepareTensor implements [TensorPreparer]. It leaves the new w, then the new z, in ts.Coef.
func (r *newton[T]) PrepareTensor(pass int, k *Step, ts *TensorState) {
	if pass == 0 {
		return
	}
	n, d := ts.Info.Len, ts.Info.RowLen()
	size := len(ts.Slots[1]) / (n / d) // of a row's matrix; 0 without
	m, ok := ts.Work.(*metric)
	if !ok {
		m = &metric{floor: r.floor, radius: r.radius, factor: make([]float64, size), from: make([]float64, d), q: make([]float64, d)}
		ts.Work = m
	}
	ts.Coef = append(append(ts.Coef[:0], ts.Reduced[0][0]...), ts.Reduced[0][0]...)
	for row := range n / d {
		w, z, g := ts.Coef[row*d:][:d], ts.Coef[n+row*d:][:d], ts.Reduced[0][1][row*d:][:d]
		before, after := ts.Slots[1][row*size:][:size], ts.Next[1][row*size:][:size]
		for i, x := range before {
			after[i] = x + float64(r.weight*(g[i/d]*g[i%d]))
		}
		m.step(z, before, k.LR, g)
		copy(w, z)
		m.step(w, after, k.LR, g)
	}
}

// Apply gathers the base iterate and the gradient in pass 0. Pass 1 copies the new parameters and base iterate, which
// were computed for the whole tensor, to s.Out and the slot.
func (r *newton[T]) Apply(pass int, _ *Step, s *Span[T]) {
	z, g := s.Slots[0], s.G[Grad]
	checkLen(len(s.W), len(z), len(g))
	if pass == 0 {
		copy(s.Gathered[0], z)
		copy(s.Gathered[1], g)
		return
	}
	checkLen(len(s.W), len(s.Out))
	s.fromTensor(s.Out)
	for i, x := range s.Tensor.Coef[s.Tensor.Info.Len+s.At:][:len(z)] {
		z[i] = T(x)
	}
}

// metric steps within a ball in the norm of H = floor·I + outer. Its algebra is written out, without
// fused products, so that shards on all processors agree.
type metric struct {
	floor, radius   float64
	factor, from, q []float64 // scratch
}

// step replaces x by u = x − (H + λ·I)⁻¹·(lr·g + λ·x), with the least λ ≥ 0 that leaves u in the ball.
func (m *metric) step(x, outer []float64, lr float64, g []float64) {
	defer toBall(x, m.radius) // with a matrix only rounding is left for it
	if len(outer) == 0 {
		for i := range x {
			x[i] -= lr * g[i] / m.floor
		}
		return
	}
	copy(m.from, x)
	// 1/‖u‖ is concave and nearly linear in λ: Newton's method reaches the root from below in a few turns.
	for lambda, turn := 0.0, 0; turn < 50; turn++ {
		m.cholesky(outer, m.floor+lambda)
		for i, at := range m.from {
			x[i] = float64(lr*g[i]) + float64(lambda*at)
		}
		m.forward(x, x)
		m.backward(x)
		for i, at := range m.from {
			x[i] = at - x[i]
		}
		squares := dotUnfused(x, x)
		beyond := math.Sqrt(squares)/m.radius - 1
		if !(beyond > 1e-14) {
			return
		}
		m.forward(m.q, x)
		lambda += beyond * squares / dotUnfused(m.q, m.q)
	}
}

// cholesky makes the factor the lower triangle L with L·Lᵀ = a + shift·I. The diagonal grows by
// more than its rounding: beside huge gradients the shift is lost, and a alone may be singular.
func (m *metric) cholesky(a []float64, shift float64) {
	d := len(m.q)
	for i := range d {
		row := m.factor[i*d:][:i]
		m.forward(row, a[i*d:])
		m.factor[i*d+i] = math.Sqrt(shift + max(0, float64(a[i*d+i]*(1+1e-12))-dotUnfused(row, row)))
	}
}

// forward solves the first len(x) rows of L·x = b. x may be b.
func (m *metric) forward(x, b []float64) {
	for i := range x {
		row := m.factor[i*len(m.q):]
		x[i] = (b[i] - dotUnfused(x[:i], row)) / row[i]
	}
}

// backward replaces x by the solution of Lᵀ·u = x.
func (m *metric) backward(x []float64) {
	for i := len(x) - 1; i >= 0; i-- {
		row := m.factor[i*len(x):]
		x[i] /= row[i]
		for j := range i {
			x[j] -= float64(row[j] * x[i])
		}
	}
}

// dotUnfused is the inner product of x with the start of y.
func dotUnfused(x, y []float64) (sum float64) {
	for i, v := range x {
		sum += float64(v * y[i])
	}
	return sum
}
