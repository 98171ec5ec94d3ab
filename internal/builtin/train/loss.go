package train

import "tributary/layout"

// Loss replaces cross-entropy in [Model.Grad] and [Model.HVP]. Evaluation and sampling are unchanged, except that they
// use the logits that Answer produces.
type Loss interface {
	// Tensors returns the loss's own parameters, which follow the layers' parameters in the parameter vector.
	Tensors() []layout.Tensor
	// Take computes the loss of a batch from the logits in s and the labels y, and writes gradients to the buffers in s
	// that are not nil. It gets the whole batch at once, so one example's loss may depend on the other examples.
	Take(y []int32, s *Scored) float64
	// Answer converts scores, the last layer's outputs, in place to the class logits that are used for prediction. The
	// argument own holds the loss's own parameters (see Tensors).
	Answer(scores, own []float32)
}

// Scored holds the inputs of [Loss.Take], and the buffers to which it writes the derivatives.
type Scored struct {
	Scores, Own     []float32 // the n×Classes logits, and the loss's own parameters
	ByScores, ByOwn []float32 // the gradients with respect to Scores and Own; Take overwrites them

	// These four fields are nil except in a Hessian-vector product. Along and OwnAlong are the directional derivatives
	// of Scores and Own. Take writes the directional derivatives of ByScores and ByOwn to ByAlong and ByOwnAlong.
	Along, OwnAlong     []float32
	ByAlong, ByOwnAlong []float32

	// Params holds the layers' parameters, for a loss that depends on them directly. Take writes that direct gradient
	// to ByParams, and back-propagation adds the gradient through the logits. In a Hessian-vector product, ParamsAlong
	// is the direction for Params, and Take writes the direct gradient's derivative to ByParamsAlong instead.
	Params, ByParams           []float32
	ParamsAlong, ByParamsAlong []float32

	Features Features // set for a [Featured] loss
}

// descend computes the gradient of a custom [Loss] into out, and returns the loss. If p.r is set, it computes the
// Hessian-vector product with p.r instead.
func (m *network) descend(p dual, x []float32, y []int32, n int, out []float32) (value float64) {
	own := layout.Range{Lo: m.params, Hi: len(p.v)}
	m.scoreCopies(p.v, x, n)
	m.showCopies(0, n)
	take := func(scores, by dual, f Features) {
		s := &m.scored
		*s = Scored{Features: f, Scores: scores.v, Own: p.v[own.Lo:], ByScores: by.v, ByOwn: out[own.Lo:], Along: scores.r, ByAlong: by.r}
		if s.Params, s.ByParams = p.v[:own.Lo], out[:own.Lo]; p.r != nil {
			s.OwnAlong, s.ByOwn, s.ByOwnAlong = p.r[own.Lo:], m.gathered(&m.ownGrad, own.Len()), out[own.Lo:]
			s.ParamsAlong, s.ByParams, s.ByParamsAlong = p.r[:own.Lo], nil, out[:own.Lo]
		}
		value = m.loss.Take(y, s)
	}
	if m.featured {
		m.withFeatures(p, x, n, out, take)
		return value
	}
	if n <= chunk {
		m.run(p, x, n, out, func(_, _ int, scores, by dual) { take(scores, by, Features{}) })
		return value
	}
	// The loss needs all scores at once, but the layers keep the activations of only one chunk. So every chunk except
	// the first runs forward twice: once to collect its scores, and again just before its backward pass.
	room := func(d *dual) dual {
		all := dual{v: m.gathered(&d.v, n*m.classes)}
		if p.r != nil {
			all.r = m.gathered(&d.r, n*m.classes)
		}
		return all
	}
	scores, by := room(&m.all), room(&m.byAll)
	rows := func(lo, hi int) layout.Range { return layout.Range{Lo: lo * m.classes, Hi: hi * m.classes} }
	want("inputs", len(x), n*m.dim)
	m.run(p, x[chunk*m.dim:], n-chunk, nil, func(lo, hi int, s, _ dual) { scores.cut(rows(chunk+lo, chunk+hi)).copy(s) })
	m.run(p, x, n, out, func(lo, hi int, s, b dual) {
		if lo == 0 {
			scores.copy(s)
			take(scores, by, Features{})
		}
		b.copy(by.cut(rows(lo, hi)))
	})
	return value
}

// answer returns the class logits for the last layer's outputs in scores. A custom [Loss] converts them in place.
func (m *network) answer(params, scores []float32) []float32 {
	if m.loss != nil {
		m.loss.Answer(scores, params[m.params:])
	}
	return scores[:len(scores)/m.classes*m.answers]
}

// gathered returns a buffer of n values, which it keeps in *x for later calls.
func (m *network) gathered(x *[]float32, n int) []float32 {
	if cap(*x) < n {
		*x = make([]float32, n)
	}
	*x = (*x)[:n]
	return *x
}

func (d dual) copy(from dual) {
	copy(d.v, from.v)
	copy(d.r, from.r)
}

// total returns the number of parameters, including the loss's own.
func (m *network) total() int {
	if len(m.tensors) == 0 {
		return m.params
	}
	last := &m.tensors[len(m.tensors)-1]
	return last.Offset + last.Len
}
