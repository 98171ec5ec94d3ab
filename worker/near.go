package worker

import "tributary/internal/builtin/train"

// near is a model whose loss is a surrogate that approximates a batch's loss around fixed scores; see [train.Near].
type near struct {
	model  train.Model
	loss   train.Near
	scores []float32
}

func newNear(t *Task) (*near, error) {
	n, spec := &near{}, t.model
	spec.Loss = &n.loss
	m, err := train.NewModel(spec, train.Shape(t.Train.Shape()))
	n.model = m
	return n, err
}

// at returns the scores of b's examples at the parameters w. They are valid until the next call.
func (n *near) at(b *batch, w []float32) []float32 {
	if need := len(b.y) * b.task.Train.Classes; cap(n.scores) < need {
		n.scores = make([]float32, need)
	} else {
		n.scores = n.scores[:need]
	}
	n.model.Scores(w, b.x, len(b.y), n.scores)
	return n.scores
}

func (n *near) hold(b *batch, w []float32, rate float64) (loss float64) {
	return n.loss.Hold(rate, n.at(b, w), b.y)
}

// value returns the surrogate loss of b at w. Unless g is nil, it overwrites g with the gradient.
func (n *near) value(b *batch, w, g []float32) (loss float64) {
	if g == nil {
		return n.loss.Value(n.at(b, w), nil, len(b.y))
	}
	loss, _ = n.model.Grad(w, b.x, b.y, len(b.y), g)
	return loss
}
