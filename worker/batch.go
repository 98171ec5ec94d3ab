package worker

import (
	"tributary/estimate"
	"tributary/internal/rng"
	"tributary/objective"
	"tributary/train"
)

// batch holds the examples that a gradient is of, with what the job's objective needs beside
// them, for the steps of ranks and for the clients of rounds. It is used by one goroutine.
type batch struct {
	task      *Task
	model     train.Model
	criterion *criterion          // below the model; nil: cross-entropy
	estimate  *estimate.Estimator // of the model's gradients; nil: they are computed
	own       rng.Key             // of what a rank draws for it; 0: that of the batch
	shadow    []float32           // parameters of the reference or target model, read only; nil: the job has none
	x         []float32
	y         []int32

	pools map[int]*objective.Pool // of ranks or clients, for objectives that draw from them
	drawn []int
}

func newBatch(t *Task) (batch, error) {
	b := batch{task: t, estimate: estimatorOf(t.Spec), pools: map[int]*objective.Pool{}}
	var err error
	if b.model, b.criterion, err = t.newModel(b.estimate); err == nil {
		err = b.checkMemory()
	}
	return b, err
}

// gather makes examples the current batch, as they are. It lasts until the next call.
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

// take makes examples the current batch of gradients, with what the objective needs.
func (b *batch) take(examples []int, at objective.Moment) {
	if b.estimate != nil {
		b.aim(at)
	}
	if b.criterion == nil {
		b.gather(examples)
		return
	}
	b.room(len(examples) * b.criterion.forms)
	b.criterion.take(b.task.Train, examples, b.x, b.y, at)
	if b.criterion.viewers != nil {
		b.view()
	}
	b.scoreShadow()
}

// draw is take of the examples drawn for a rank or client, or of those that the objective
// makes of them. It may take others from all, which are those of the rank or client.
func (b *batch) draw(drawn []int, whose int, all []int, at objective.Moment) {
	if b.criterion == nil || b.criterion.loss.Draw == nil {
		b.take(drawn, at)
		return
	}
	pool := b.pools[whose]
	if pool == nil {
		pool = b.task.pool(all)
		b.pools[whose] = pool
	}
	l := b.criterion.loss
	b.drawn = l.Draw(b.drawn[:0], drawn, pool, l.Hyper(), at.Own)
	b.take(b.drawn, at)
}

// moment is that of a batch: a rank or client at an update, and what tells its batches there
// apart.
func (b *batch) moment(epoch uint64, of ...uint64) objective.Moment {
	m := objective.Moment{Job: rng.New(b.task.Spec.Seed, "objective"), Epoch: epoch}
	m.Own = m.Job
	for _, x := range of {
		m.Own = m.Own.With(x)
	}
	return m
}

// examples is how many the current batch has, without copies.
func (b *batch) examples() int {
	if b.criterion == nil {
		return len(b.y)
	}
	return len(b.y) / b.criterion.forms
}

// grad overwrites out with the gradient of the current batch at params and returns the loss.
func (b *batch) grad(params, out []float32) (loss float64) {
	b.attack(params)
	loss, _ = b.model.Grad(params, b.x, b.y, len(b.y), out)
	return loss
}

// hvp overwrites out with the Hessian of the current batch at params, times v.
func (b *batch) hvp(params, v, out []float32) {
	b.attack(params)
	b.model.HVP(params, v, b.x, b.y, len(b.y), out)
}

// attack moves the adversarial copies in the current batch, if there are any, to where they
// hurt most at params.
func (b *batch) attack(params []float32) {
	if b.criterion == nil || b.criterion.loss.Against == nil {
		return
	}
	n, dim := b.examples(), b.task.Train.Dim
	x, moved := b.x[:n*dim], b.x[len(b.x)-n*dim:]
	b.criterion.attack(b.y, x, moved, func(x, scores []float32) { b.model.Scores(params, x, n, scores) },
		func(by, g []float32) { b.model.ByInputs(params, moved, by, n, g) })
}
