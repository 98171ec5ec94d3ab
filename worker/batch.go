package worker

import (
	"tributary/internal/base/rng"
	"tributary/internal/builtin/train"
	"tributary/internal/research/estimate"
	"tributary/objective"
)

// batch holds the current examples, together with the model and loss that compute gradients on them. Ranks and
// federated clients both use it. It is used by one goroutine.
type batch struct {
	task        *Task
	model       train.Model
	lossAdapter *lossAdapter        // lossAdapter is the model's loss, or nil for cross-entropy.
	estimate    *estimate.Estimator // estimate is nil unless gradients are estimated from losses.
	own         rng.Key             // own seeds the rank's estimate; 0 selects the batch's key.
	shadow      []float32           // shadow holds the read-only parameters of the reference or target model, or nil.
	x           []float32
	y           []int32

	pools map[int]*objective.Pool // pools caches, by rank or client, the examples from which an objective composes batches.
	drawn []int
}

func newBatch(t *Task) (batch, error) {
	b := batch{task: t, estimate: estimatorOf(t.Spec), pools: map[int]*objective.Pool{}}
	var err error
	b.model, b.lossAdapter, err = t.newModel(b.estimate)
	return b, err
}

// gather loads the features and labels of the given training examples, without copies or side columns. The returned
// slices are valid until the next batch is loaded.
func (b *batch) gather(examples []int) (x []float32, y []int32) {
	b.room(len(examples))
	b.task.Train.Gather(examples, b.x, b.y)
	return b.x, b.y
}

func (b *batch) room(n int) {
	if cap(b.y) < n {
		b.x, b.y = make([]float32, n*b.task.Train.Dim), make([]int32, n)
	}
	b.x, b.y = b.x[:n*b.task.Train.Dim], b.y[:n]
}

// take loads the given training examples as the current batch, with the copies and side columns that the objective
// needs.
func (b *batch) take(examples []int, at objective.Moment) {
	if b.estimate != nil {
		b.aim(at)
	}
	if b.lossAdapter == nil {
		b.gather(examples)
		return
	}
	b.room(len(examples) * b.lossAdapter.forms)
	b.lossAdapter.take(b.task.Train, examples, b.x, b.y, at)
	if b.lossAdapter.viewers != nil {
		b.view()
	}
	b.scoreShadow()
}

// draw loads the examples drawn as the current batch of the rank or client whose. An objective that composes its own
// batches may replace them with others from all, the examples of that rank or client.
func (b *batch) draw(drawn []int, whose int, all []int, at objective.Moment) {
	if b.lossAdapter == nil || b.lossAdapter.loss.Draw == nil {
		b.take(drawn, at)
		return
	}
	pool := b.pools[whose]
	if pool == nil {
		pool = b.task.pool(all)
		b.pools[whose] = pool
	}
	l := b.lossAdapter.loss
	b.drawn = l.Draw(b.drawn[:0], drawn, pool, l.Hyper(), at.Own)
	b.take(b.drawn, at)
}

// moment returns the epoch and random keys that the objective sees for a batch. The numbers in of identify the batch,
// for example by rank and update.
func (b *batch) moment(epoch uint64, of ...uint64) objective.Moment {
	m := objective.Moment{Job: rng.New(b.task.Spec.Seed, "objective"), Epoch: epoch}
	m.Own = m.Job
	for _, x := range of {
		m.Own = m.Own.With(x)
	}
	return m
}

// examples returns the number of examples in the current batch, not counting copies.
func (b *batch) examples() int {
	if b.lossAdapter == nil {
		return len(b.y)
	}
	return len(b.y) / b.lossAdapter.forms
}

// grad overwrites out with the gradient of the current batch at params and returns the loss.
func (b *batch) grad(params, out []float32) (loss float64) {
	b.attack(params)
	loss, _ = b.model.Grad(params, b.x, b.y, len(b.y), out)
	return loss
}

// hvp overwrites out with the product of v and the Hessian of the current batch's loss at params.
func (b *batch) hvp(params, v, out []float32) {
	b.attack(params)
	b.model.HVP(params, v, b.x, b.y, len(b.y), out)
}

// attack perturbs the adversarial copies in the current batch so that they maximize the loss at params. It does nothing
// if the objective has no such copies.
func (b *batch) attack(params []float32) {
	if b.lossAdapter == nil || b.lossAdapter.loss.Against == nil {
		return
	}
	n, dim := b.examples(), b.task.Train.Dim
	x, moved := b.x[:n*dim], b.x[len(b.x)-n*dim:]
	ranges := b.task.Schema.Ranges() // The attack uses only the signs of gradients, which the scaling does not change.
	b.lossAdapter.attack(b.y, ranges.FromStandard(x), moved, func(x, scores []float32) { b.model.Scores(params, ranges.ToStandard(x), n, scores) },
		func(by, g []float32) { b.model.ByInputs(params, ranges.ToStandard(moved), by, n, g) })
	copy(moved, ranges.ToStandard(moved))
}
