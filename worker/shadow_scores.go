package worker

import (
	"slices"

	"tributary/objective"
	"tributary/world"
)

// scoreShadow gives an objective of data that has a shadow its scores of the current batch.
func (b *batch) scoreShadow() {
	c, n := b.criterion, b.examples()
	if c.loss.Shadow == nil || c.viewers != nil || b.shadow == nil {
		return
	}
	c.ofShadow = slices.Grow(c.ofShadow[:0], n*c.classes)[:n*c.classes]
	b.model.Scores(b.shadow, b.x[:n*b.task.Train.Dim], n, c.ofShadow)
}

// putShadow makes them a column.
func (c *criterion) putShadow() {
	if b := c.loss.Batch(); c.ofShadow != nil {
		b.Put(objective.Target+"logits", world.Matrix(b.Tape(), c.classes, c.ofShadow))
	}
}
