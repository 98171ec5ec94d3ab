package worker

import (
	"errors"
	"fmt"
	"slices"

	"tributary/internal/base/rng"
	"tributary/internal/builtin/train"
	"tributary/layout"
	"tributary/objective"
)

// LossSurface evaluates the mean cross-entropy of a fixed sample of training examples at any parameters of the task's
// model. It is used by one goroutine.
type LossSurface struct {
	model train.Model
	x     []float32
	y     []int32
	seed  uint64
	all   []layout.Tensor // all are the job's tensors, including the objective's own.
	moved []float32       // scratch of LossAt
}

// LossSurface returns the loss surface over the given number of training examples, which the seed selects. It uses all
// examples if there are fewer.
func (t *Task) LossSurface(examples int) (*LossSurface, error) {
	if d, _ := objective.Lookup(t.Spec.Loss.Rule); d.Encoder != nil {
		return nil, fmt.Errorf("a model of the objective %s puts out features, which have no cross-entropy: want one of another objective", d.Name)
	}
	if t.World != nil {
		return nil, errors.New("the loss around a model is taken on data, and this job has a world: try tributary play")
	}
	m, err := train.NewModel(t.model, train.Shape(t.Train.Shape())) // without tensors of an objective's own
	if err != nil {
		return nil, err
	}
	whole, loss, err := t.newModel(nil)
	if err != nil {
		return nil, err
	}
	if len(m.Tensors()) == 0 || t.World != nil || loss != nil && (loss.loss.Answer != nil || loss.loss.Judge != nil) {
		return nil, fmt.Errorf("the model of %s has no matrices whose output are the logits of classes: want a plain classifier, such as an mlp", t.Spec.Loss.Rule)
	}
	order := make([]int, t.Train.N)
	rng.New(t.Spec.Seed, "landscape").Perm(order)
	order = order[:min(examples, len(order))]
	slices.Sort(order)
	a := &LossSurface{model: m, all: whole.Tensors(), x: make([]float32, len(order)*t.Train.Dim), y: make([]int32, len(order)), seed: t.Spec.Seed}
	t.Train.Gather(order, a.x, a.y)
	return a, nil
}

// Fork returns a copy of a with the same examples and its own workspace, for use by another goroutine.
func (a *LossSurface) Fork(t *Task) (*LossSurface, error) {
	b := *a
	b.moved = nil
	var err error
	b.model, err = train.NewModel(t.model, train.Shape(t.Train.Shape()))
	return &b, err
}

// Tensors returns the tensors of the model's layers.
func (a *LossSurface) Tensors() []layout.Tensor { return a.model.Tensors() }

// Examples returns the number of examples in the sample.
func (a *LossSurface) Examples() int { return len(a.y) }

// Loss returns the mean cross-entropy of the sample at params.
func (a *LossSurface) Loss(params []float32) float64 {
	loss, _ := a.model.Eval(params, a.x, a.y, len(a.y))
	return loss
}

// size returns the number of parameters in the model's layers.
func (a *LossSurface) size() int {
	last := a.Tensors()[len(a.Tensors())-1]
	return last.Offset + last.Len
}
