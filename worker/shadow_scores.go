package worker

import (
	"slices"

	"tributary/objective"
	"tributary/world"
)

// scoreShadow computes the shadow model's scores of the current batch, if the objective uses a shadow and no views.
func (b *batch) scoreShadow() {
	c, n := b.lossAdapter, b.examples()
	if c.loss.Shadow == nil || c.viewers != nil || b.shadow == nil {
		return
	}
	c.ofShadow = slices.Grow(c.ofShadow[:0], n*c.classes)[:n*c.classes]
	b.model.Scores(b.shadow, b.x[:n*b.task.Train.Dim], n, c.ofShadow)
}

// putShadow passes the shadow model's scores of the current batch to the objective, if there are any.
func (c *lossAdapter) putShadow() {
	if b := c.loss.Batch(); c.ofShadow != nil {
		b.Put(objective.Target+"logits", world.Matrix(b.Tape(), c.classes, c.ofShadow))
	}
}
