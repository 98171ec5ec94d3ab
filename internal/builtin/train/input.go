package train

// ByInputs implements [Model]. The argument by holds the gradient with respect to the scores of n examples. ByInputs
// back-propagates it, and writes the gradient with respect to the inputs x to grad.
func (m *network) ByInputs(params, x, by []float32, n int, grad []float32) {
	want("elements of the gradient", len(grad), n*m.dim)
	want("derivatives by the scores", len(by), n*m.classes)
	m.byInputs = grad
	m.run(dual{v: params}, x, n, m.gathered(&m.waste, m.total()), func(lo, hi int, _, d dual) {
		copy(d.v, by[lo*m.classes:hi*m.classes])
	})
	m.byInputs = nil
}
