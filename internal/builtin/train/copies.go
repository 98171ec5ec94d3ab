package train

// Transformer is an optional interface of a [Loss] that also needs the model's logits for transformed (augmented)
// copies of each example, in training and in prediction. No gradient flows through the copies.
type Transformer interface {
	// Copies returns the number of copies of each example. With 0, the other methods are not called.
	Copies() int
	// Transform overwrites out with copy number c of the example x, which has the shape s.
	Transform(c int, s Shape, x, out []float32)
	// SetCopies gives the loss the copies' logits for the next call of [Loss.Take] or [Loss.Answer]. scores holds the
	// logits of copy 0 of all examples of that call, then of copy 1, and so on. It is valid until that call returns.
	SetCopies(scores []float32)
}

// transformedCopies is the workspace of a network whose loss is a [Transformer].
type transformedCopies struct {
	loss   Transformer
	shape  Shape
	x      []float32 // one transformed copy of each example in the current chunk
	scores []float32 // logits of all copies of all examples, copy after copy
	shown  []float32 // the logits that showCopies last passed to SetCopies
}

// scoreCopies computes the logits of the transformed copies of n examples, if the loss is a [Transformer]. It
// overwrites the layers' activations, so it must run before the forward pass of the examples themselves.
func (m *network) scoreCopies(params, x []float32, n int) {
	t := m.copies
	if t == nil {
		return
	}
	want("inputs", len(x), n*m.dim)
	scores := m.gathered(&t.scores, t.loss.Copies()*n*m.classes)
	for c := range t.loss.Copies() {
		for lo := 0; lo < n; lo += chunk {
			rows := min(chunk, n-lo)
			copies := m.gathered(&t.x, rows*m.dim)
			for i := range rows {
				t.loss.Transform(c, t.shape, x[(lo+i)*m.dim:][:m.dim], copies[i*m.dim:][:m.dim])
			}
			m.run(dual{v: params}, copies, rows, nil, func(_, _ int, s, _ dual) { copy(scores[(c*n+lo)*m.classes:], s.v) })
		}
	}
}

// showCopies gives the loss the logits that scoreCopies computed for the examples from lo up to hi.
func (m *network) showCopies(lo, hi int) {
	t := m.copies
	if t == nil {
		return
	}
	t.shown = t.shown[:0]
	each := len(t.scores) / t.loss.Copies()
	for c := range t.loss.Copies() {
		t.shown = append(t.shown, t.scores[c*each:][lo*m.classes:hi*m.classes]...)
	}
	t.loss.SetCopies(t.shown)
}
