package worker

import (
	"errors"

	"tributary/internal/base/rng"
)

// LearnerGradient returns the gradient function of simulated DiLoCo learners. The function draws a batch for the
// learner and its inner step, overwrites g with the gradient at x, and returns the loss. It is not safe for concurrent
// use.
func (t *Task) LearnerGradient() (func(x []float32, learner int, step uint64, g []float32) (loss float64), error) {
	if t.World != nil {
		return nil, errors.New("simulated learners draw their batches from a data set: want data, and no world")
	}
	b, err := newBatch(t)
	if err != nil {
		return nil, err
	}
	indices := make([]int, t.Spec.Batch)
	return func(x []float32, learner int, step uint64, g []float32) float64 {
		k := rng.New(t.Spec.Seed, "learner").With(uint64(learner)).With(step)
		for i := range indices {
			indices[i] = k.IntN(uint64(i), t.Train.N)
		}
		b.take(indices, b.moment(1+step*uint64(len(indices))/uint64(t.Train.N), uint64(learner), step))
		return b.grad(x, g)
	}, nil
}
