package worker

import (
	"tributary/internal/builtin/train"
	"tributary/objective"
)

var _ train.Transformer = (*lossAdapter)(nil)

// Copies returns the number of transformed copies of each example that the objective reads.
func (c *lossAdapter) Copies() int {
	if c.loss.Transforms == nil {
		return 0
	}
	return c.loss.Transforms.Count(c.loss.Hyper())
}

// Transform overwrites out with one copy of the example x.
func (c *lossAdapter) Transform(number int, s train.Shape, x, out []float32) {
	c.loss.Transforms.Apply(number, s.Width, x, out)
}

// SetCopies keeps the logits of the copies for the next batch.
func (c *lossAdapter) SetCopies(scores []float32) {
	c.transformed = c.transformed[:0]
	for _, v := range scores {
		c.transformed = append(c.transformed, float64(v))
	}
}

// putTransformed adds the logits of the copies to the objective's batch, if there are any.
func (c *lossAdapter) putTransformed() {
	if len(c.transformed) > 0 {
		c.loss.Column(objective.Transformed, len(c.transformed)/c.classes, c.classes, c.transformed)
	}
}
