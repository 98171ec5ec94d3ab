package train

// Featured is an optional interface of a [Loss] that needs the model's hidden features, instead of the logits or in
// addition to them.
type Featured interface {
	// Outputs returns the number of features that the last layer must output instead of logits, or 0 for logits. If it
	// is not 0, [Loss.Answer] receives those features, and must write the logits to the start of the same slice.
	Outputs() int
	// Sees reports whether the loss also needs the input of the last layer ([Scored.Features]). The argument width is
	// the size of that input per example. Sees is called before [Loss.Tensors], whose shapes may thus depend on width.
	Sees(width int) bool
}

// Features holds the hidden features of n examples. The field At is the input of the model's last layer, and the field
// By receives the loss's gradient with respect to that input. In a Hessian-vector product, the field Along is the
// directional derivative of At, and ByAlong receives the directional derivative of By.
type Features struct{ At, By, Along, ByAlong []float32 }

// width returns the number of the last layer's inputs.
func (m *network) width() int {
	if len(m.layers) < 2 {
		return m.dim
	}
	return m.layers[len(m.layers)-2].outLen()
}

// withFeatures is like [network.run], for a loss that needs the hidden features. It processes all examples at once.
func (m *network) withFeatures(p dual, x []float32, n int, grad []float32, top func(scores, by dual, f Features)) {
	want("parameters", len(p.v), m.total())
	want("inputs", len(x), n*m.dim)
	m.reserve(max(1, n), p.r != nil)
	last, size := len(m.layers)-1, n*m.width()
	scores, by := m.forward(p, dual{v: x}, n), m.rows(m.by, last, n, p)
	in, dx := dual{v: x}, dual{}
	if last > 0 {
		in, dx = m.rows(m.act, last-1, n, p), m.rows(m.by, last-1, n, p)
	}
	f := Features{At: in.v, By: m.gathered(&m.byAll.v, size), Along: in.r}
	if p.r != nil {
		if f.ByAlong = m.gathered(&m.byAll.r, size); last == 0 { // The last layer's input is the data, whose derivative is zero.
			f.Along = m.gathered(&m.all.r, size)
		}
	}
	top(scores, by, f)
	m.layers[last].backward(p, in, scores, by, dx, grad, n)
	for i := range dx.v {
		dx.v[i] += f.By[i]
	}
	for i := range dx.r {
		dx.r[i] += f.ByAlong[i]
	}
	below := *m
	below.layers = m.layers[:last]
	below.backward(p, dual{v: x}, dual{}, grad, n)
}

// The type nothing is the placeholder layer of the model kind "none", whose parameters all belong to the loss. The
// layer outputs zeros, and its integer value is the number of outputs per example.
type nothing int

func (l nothing) outLen() int { return int(l) }

func (nothing) reserve(int) {}

func (nothing) forward(_, _, y dual, _ int) { clear(y.v); clear(y.r) }

func (nothing) backward(_, _, _, _, dx dual, _ []float32, _ int) { clear(dx.v) }
