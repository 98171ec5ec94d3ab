package worker

import (
	"errors"
	"fmt"
	"io/fs"

	"tributary/internal/builtin/train"
	"tributary/layout"
)

// teacher is the trained model whose scores a job distils (`distill`).
type teacher struct {
	model       train.Model
	params      []float32
	temperature float64
	weight      float32
	scores      []float32
}

// CheckTeacher returns an error if the job distils a teacher model that cannot be read on this machine.
func (t *Task) CheckTeacher() error {
	if t.Spec.Distill.Teacher == "" {
		return nil
	}
	_, err := newTeacher(t)
	return err
}

func newTeacher(task *Task) (*teacher, error) {
	d := task.Spec.Distill
	if err := task.checkLabel(modelFile{"distill.teacher", d.Teacher}); err != nil { // The submitter may lack the file.
		return nil, err
	}
	m, err := train.NewModel(train.ModelSpec{Kind: d.Kind, Hidden: d.Hidden, Channels: d.Channels}, train.Shape(task.Train.Shape()))
	if err != nil {
		return nil, fmt.Errorf("distill: %w", err)
	}
	l, err := layout.New(m.Tensors(), 0)
	if err != nil {
		return nil, fmt.Errorf("distill: %w", err)
	}
	params, err := readModel(d.Teacher, l, task.Schema)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("distill.teacher: %w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("distill.teacher: %w; its model is described by distill.kind, hidden and channels", err)
	}
	return &teacher{model: m, params: params, temperature: d.Temperature, weight: float32(d.Weight)}, nil
}

// gradient overwrites out with the weighted gradient at params of the distillation loss on the batch c.
func (t *teacher) gradient(c *batch, params, out []float32) {
	n := c.examples()
	x := c.x[:n*c.task.Train.Dim]
	if need := n * c.task.Train.Classes; len(t.scores) != need {
		t.scores = make([]float32, need)
	}
	t.model.Scores(t.params, x, n, t.scores)
	c.model.GradSoft(params, x, t.scores, t.temperature, n, out)
	for i := range out {
		out[i] *= t.weight
	}
}
