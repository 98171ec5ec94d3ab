package train

import (
	"errors"
	"fmt"

	"tributary/layout"
)

// Adapters configures low-rank adaptation (LoRA). The model's parameters are frozen, and training learns an additive
// correction to each weight matrix. Rank is the matrix rank of each correction.
type Adapters struct {
	Rank   int
	Frozen []float32 // the frozen parameters of the layers; read-only
}

// Merger is implemented by models with [Adapters].
type Merger interface {
	// Whole returns the same architecture without adapters.
	Whole() Model
	// Merge adds the adapters in params to the frozen weights. The result is a parameter vector for the model that
	// Whole returns.
	Merge(params []float32) []float32
}

// adapted is a model with a low-rank adapter for each weight matrix W, whose shape is out×in. It trains two matrices, A
// (rank×in) and B (out×rank), and computes with the weight W + B·A.
//
// A is initialized as W would be, and B with 0, so that training begins with the frozen model. Other implementations
// scale B·A by alpha/rank; here that factor is 1. Biases stay frozen, and the loss's own tensors are trained in full.
//
// The gradient G with respect to W + B·A gives the adapters' gradients: ∂B = G·Aᵀ and ∂A = Bᵀ·G. So adapters work with
// every kind of layer and loss. The cost is that each call merges all weights and computes their full gradient, which
// adapters inside the layers would avoid.
//
// Hu et al., "LoRA: Low-Rank Adaptation of Large Language Models", ICLR 2022, section 4.1, arXiv:2106.09685.
type adapted struct {
	model   evaluator
	frozen  []float32
	tensors []layout.Tensor
	pairs   []pair
	own     layout.Range // where the parameters of a custom [Loss] lie in the trained vector, after the adapters

	w, g, dw, dg []float32 // merged weights, their gradient, and the derivatives of both for Hessian-vector products
}

// pair holds the position of a weight in the whole model, and the positions of its adapters among the trained
// parameters.
type pair struct {
	weight, a, b  layout.Range
	out, in, rank int
}

func adapt(m evaluator, c *Adapters) (evaluator, error) {
	r := &adapted{model: m, frozen: c.Frozen}
	end := 0
	place := func(t layout.Tensor, shape ...int) layout.Range {
		t.Offset, t.Len, t.Shape = end, 1, shape
		for _, n := range shape {
			t.Len *= n
		}
		end += t.Len
		r.tensors = append(r.tensors, t)
		return layout.Range{Lo: t.Offset, Hi: end}
	}
	total := 0
	var own []layout.Tensor
	for _, t := range m.Tensors() {
		total = t.Offset + t.Len
		switch {
		case t.Offset >= len(c.Frozen):
			own = append(own, t)
		case len(t.Shape) > 1:
			p := pair{weight: layout.Range{Lo: t.Offset, Hi: total}, out: t.Shape[0], in: t.RowLen(), rank: c.Rank}
			if t.Init.Kind == layout.Zeros { // If A and B were both 0, neither would get a gradient.
				t.Init = layout.Init{Kind: layout.Uniform, Scale: kaiming(p.in)}
			}
			p.a = place(layout.Tensor{Name: t.Name + ".lora_a", Init: t.Init}, append([]int{c.Rank}, t.Shape[1:]...)...)
			p.b = place(layout.Tensor{Name: t.Name + ".lora_b"}, p.out, c.Rank)
			r.pairs = append(r.pairs, p)
		}
	}
	if end >= len(c.Frozen) {
		return nil, fmt.Errorf("adapters of rank %d have %d parameters, the model itself %d: want a lower rank", c.Rank, end, len(c.Frozen))
	}
	r.own.Lo = end
	for _, t := range own {
		place(t, t.Shape...)
	}
	r.own.Hi = end
	r.w, r.g = make([]float32, total), make([]float32, total)
	return r, nil
}

func (a *Adapters) check(kind string) error {
	switch {
	case kind == "sparse":
		return errors.New("sparse has no adapters: its workers push the rows that they touched")
	case a.Rank < 1 || a.Rank > maxWidth:
		return fmt.Errorf("adapters of rank %d: want 1 to %d", a.Rank, maxWidth)
	}
	return nil
}

// Whole returns the underlying model, without adapters.
func (m *adapted) Whole() Model { return m.model }

// Merge returns a new parameter vector for the underlying model, with the adapters in params merged into its weights.
func (m *adapted) Merge(params []float32) []float32 {
	w := make([]float32, len(m.w))
	m.merge(w, params)
	return w
}

// merge overwrites w with the underlying model's parameters: the frozen ones plus the adapters in params. It returns w.
func (m *adapted) merge(w, params []float32) []float32 {
	want("parameters", len(params), m.own.Hi)
	copy(w, m.frozen)
	copy(w[len(m.frozen):], params[m.own.Lo:])
	for i := range m.pairs {
		m.pairs[i].add(w, params, params)
	}
	return w
}

// add adds B·A to the weight's part of w. It takes B from b and A from a, which are both laid out like the trained
// parameters.
func (p *pair) add(w, b, a []float32) {
	addMul(matrix(w[p.weight.Lo:p.weight.Hi], p.out, p.in), matrix(b[p.b.Lo:p.b.Hi], p.out, p.rank), matrix(a[p.a.Lo:p.a.Hi], p.rank, p.in))
}

// back adds the adapters' gradients at params to grad, given the gradient g with respect to the merged weights.
func (p *pair) back(grad, g, params []float32) {
	by := matrix(g[p.weight.Lo:p.weight.Hi], p.out, p.in)
	a, b := matrix(params[p.a.Lo:p.a.Hi], p.rank, p.in), matrix(params[p.b.Lo:p.b.Hi], p.out, p.rank)
	addMul(matrix(grad[p.b.Lo:p.b.Hi], p.out, p.rank), by, a.Transposed())
	addMul(matrix(grad[p.a.Lo:p.a.Hi], p.rank, p.in), b.Transposed(), by)
}

// gradient overwrites grad with the gradient with respect to params, given the gradient g with respect to the merged
// model.
func (m *adapted) gradient(grad, g, params []float32) {
	want("elements of the gradient", len(grad), m.own.Hi)
	clear(grad[:m.own.Lo])
	copy(grad[m.own.Lo:], g[len(m.frozen):])
	for i := range m.pairs {
		m.pairs[i].back(grad, g, params)
	}
}

// Name returns the underlying model's name together with the adapters' rank.
func (m *adapted) Name() string {
	return fmt.Sprintf("%s with adapters of rank %d", m.model.Name(), m.pairs[0].rank)
}

// Tensors returns the tensors of the adapted model's parameter vector.
func (m *adapted) Tensors() []layout.Tensor { return m.tensors }

// Grad writes the gradient of the loss on n examples with respect to the adapter parameters params to grad. It returns
// the loss and the number of correct predictions.
func (m *adapted) Grad(params, x []float32, y []int32, n int, grad []float32) (loss float64, correct int) {
	loss, correct = m.model.Grad(m.merge(m.w, params), x, y, n, m.g)
	m.gradient(grad, m.g, params)
	return loss, correct
}

// GradSoft writes the gradient of the distillation loss against the teacher's scores, targets, with respect to the
// adapter parameters params to grad, and returns that loss.
func (m *adapted) GradSoft(params, x, targets []float32, temperature float64, n int, grad []float32) (loss float64) {
	loss = m.model.GradSoft(m.merge(m.w, params), x, targets, temperature, n, m.g)
	m.gradient(grad, m.g, params)
	return loss
}

// HVP implements [Model]. It applies the product rule to the adapters' gradients, G·Aᵀ and Bᵀ·G (see [adapted]), to get
// their derivatives in the direction v.
func (m *adapted) HVP(params, v, x []float32, y []int32, n int, out []float32) {
	want("elements of the vector", len(v), m.own.Hi)
	if m.dw == nil {
		m.dw, m.dg = make([]float32, len(m.w)), make([]float32, len(m.w))
	}
	clear(m.dw[:len(m.frozen)])
	copy(m.dw[len(m.frozen):], v[m.own.Lo:])
	for i := range m.pairs {
		m.pairs[i].add(m.dw, v, params)
		m.pairs[i].add(m.dw, params, v)
	}
	m.merge(m.w, params)
	m.model.Grad(m.w, x, y, n, m.g)
	m.model.HVP(m.w, m.dw, x, y, n, m.dg)
	m.gradient(out, m.dg, params)
	for i := range m.pairs {
		m.pairs[i].back(out, m.g, v)
	}
}

// Eval returns the loss and the number of correct predictions on n examples, with the adapters in params merged into
// the model.
func (m *adapted) Eval(params, x []float32, y []int32, n int) (loss float64, correct int) {
	return m.model.Eval(m.merge(m.w, params), x, y, n)
}

// Scores writes the scores of the n examples in x to out, with the adapters in params merged into the model.
func (m *adapted) Scores(params, x []float32, n int, out []float32) {
	m.model.Scores(m.merge(m.w, params), x, n, out)
}

// ByInputs implements [Model], with the adapters in params merged into the model.
func (m *adapted) ByInputs(params, x, by []float32, n int, grad []float32) {
	m.model.ByInputs(m.merge(m.w, params), x, by, n, grad)
}

// SampleLabels draws a label for each of the n examples from the predictions of the model with its adapters merged, and
// writes it to y. u(i) is example i's uniform draw.
func (m *adapted) SampleLabels(params, x []float32, n int, u func(i int) float64, y []int32) {
	m.model.SampleLabels(m.merge(m.w, params), x, n, u, y)
}
