package train

// Estimate replaces back-propagation in [Model.Grad]: it estimates the gradient from loss values alone.
type Estimate interface {
	// Grad overwrites grad with the estimated gradient at params, and returns the loss. The function loss evaluates the
	// batch at the parameters x, which it only reads.
	Grad(params, grad []float32, loss func(x []float32) float64) float64
}

type estimated struct {
	evaluator
	by Estimate
}

// evaluator is a model that can compute its training loss without the gradient.
type evaluator interface {
	Model
	value(params, x []float32, y []int32, n int) float64
}

// Grad implements [Model]. It does not count correct predictions, and returns 0 for them.
func (m *estimated) Grad(params, x []float32, y []int32, n int, grad []float32) (loss float64, correct int) {
	return m.by.Grad(params, grad, func(at []float32) float64 { return m.value(at, x, y, n) }), 0
}

func (m *network) value(params, x []float32, y []int32, n int) float64 {
	if m.loss == nil {
		loss, _ := m.plainLoss(params, x, y, n, nil)
		return loss
	}
	if m.featured {
		return m.descend(dual{v: params}, x, y, n, m.gathered(&m.waste, m.total()))
	}
	all, by := m.gathered(&m.all.v, n*m.classes), m.gathered(&m.byAll.v, n*m.classes)
	m.run(dual{v: params}, x, n, nil, func(lo, hi int, scores, _ dual) { copy(all[lo*m.classes:hi*m.classes], scores.v) })
	own := params[m.params:]
	return m.loss.Take(y, &Scored{Scores: all, Own: own, ByScores: by, ByOwn: m.gathered(&m.ownGrad, len(own))})
}

func (m *adapted) value(params, x []float32, y []int32, n int) float64 {
	return m.model.value(m.merge(m.w, params), x, y, n)
}
