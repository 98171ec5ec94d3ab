package worker

import (
	"fmt"
	"math"
	"slices"

	"tributary/checkpoint"
	"tributary/job"
	"tributary/layout"
	"tributary/objective"
	"tributary/train"
)

// past is what a model file says of the tasks that a model has learned, for an objective that
// keeps to them.
type past struct {
	tensors []layout.Tensor // parameters as one row, then those of the objective
	data    [][]float64
	digest  string
}

// maxPast is how many numbers it may have.
const maxPast = 1 << 24

// pastOf returns the layout of such a file: the model's own tensors, and the others.
func pastOf(l *objective.Loss, model train.Model) (*layout.Layout, int, error) {
	own, err := layout.New(model.Tensors(), 0)
	if err != nil {
		return nil, 0, err
	}
	ts := own.Tensors
	for _, t := range l.Past(l.Hyper(), own.P) {
		if t.Len > maxPast {
			return nil, 0, fmt.Errorf("objective: %s would keep %d numbers for %d parameters, want up to %d: a smaller model, or a hyper-parameter that keeps fewer (ps rules --objective %s)", l.Name, t.Len, own.P, maxPast, l.Name)
		}
		t.Name = "past." + t.Name
		ts = append(ts[:len(ts):len(ts)], t)
	}
	all, err := layout.New(ts, 0)
	return all, own.P, err
}

// keepTo gives the loss below t's model the past that the job names.
func (t *Task) keepTo(c *criterion) error {
	if c != nil && c.loss.Views() {
		return t.addViewers(c)
	}
	if c == nil || c.loss.Past == nil {
		return nil
	}
	m, err := train.NewModel(t.model, train.Shape(t.Train.Shape()))
	if err != nil {
		return err
	}
	l, n, err := pastOf(c.loss, m)
	if err != nil || t.Spec.Loss.Past == "" {
		return err
	}
	x, err := checkpoint.ReadSafetensors(t.Spec.Loss.Past, l)
	if err != nil {
		return fmt.Errorf("objective.past: %w; want the model of a job with objective %s and the same layers", err, c.loss.Name)
	}
	c.past.digest = checkpoint.Digest(x)
	c.past.add(layout.Tensor{Name: "past", Shape: []int{1, n}}, x[:n])
	own := len(m.Tensors())
	for i, t := range c.loss.Past(c.loss.Hyper(), n) {
		at := &l.Tensors[own+i]
		c.past.add(t, x[at.Offset:at.Offset+at.Len])
	}
	return nil
}

func (p *past) add(t layout.Tensor, x []float32) {
	wide := make([]float64, len(x))
	for i, v := range x {
		wide[i] = float64(v)
	}
	p.tensors, p.data = append(p.tensors, t), append(p.data, wide)
}

// Remembered adds to a finished model what its job's objective will need of it in the next
// task. It reads the job's data.
func Remembered(rec *job.Record, l *layout.Layout, params []float32) (*layout.Layout, []float32, error) {
	if d, ok := objective.Lookup(rec.Spec.Loss.Rule); !ok || d.Past == nil {
		return l, params, nil
	}
	t, err := NewTask(rec.Spec)
	if err != nil {
		return nil, nil, err
	}
	_, c, err := t.newModel(nil)
	if err != nil {
		return nil, nil, err
	}
	m, err := train.NewModel(t.model, train.Shape(t.Train.Shape()))
	if err != nil {
		return nil, nil, err
	}
	all, n, err := pastOf(c.loss, m)
	if err != nil {
		return nil, nil, err
	}
	now, first := [][]float64(nil), len(c.past.data) == 0
	if !first {
		now = c.past.data[1:]
	}
	for _, x := range c.loss.Past(c.loss.Hyper(), n) {
		if first {
			now = append(now, make([]float64, x.Len))
		}
	}
	c.loss.Remember(c.loss.Hyper(), taskAt(t, m, params, first), now)
	params = slices.Clip(params)
	for _, x := range now {
		for _, v := range x {
			params = append(params, float32(v))
		}
	}
	return all, params, nil
}

// taskAt is a task that a model with these parameters has learned.
func taskAt(t *Task, m train.Model, params []float32, first bool) *objective.Ended {
	b := batch{task: t, model: m}
	pieces := func(f func(x []float32, y []int32, n int)) {
		var piece []int
		for i := range t.Train.N {
			if piece = append(piece, i); len(piece) == fullPart || i == t.Train.N-1 {
				x, y := b.gather(piece)
				f(x, y, len(piece))
				piece = piece[:0]
			}
		}
	}
	g, scores := make([]float32, len(params)), make([]float32, t.Train.Classes)
	return &objective.Ended{
		Params: params, First: first,
		Loss: func(w []float32) (sum float64) {
			pieces(func(x []float32, y []int32, n int) {
				loss, _ := m.Eval(w, x, y, n)
				sum += loss * float64(n)
			})
			return sum
		},
		HVP: func(v, out []float32) {
			clear(out)
			pieces(func(x []float32, y []int32, n int) {
				m.HVP(params, v, x, y, n, g)
				for i, h := range g {
					out[i] += h * float32(n)
				}
			})
		},
		Each: func(f func(p float64, g []float32)) {
			for i := range t.Train.N {
				x, y := b.gather([]int{i})
				m.Scores(params, x, 1, scores)
				_, top := train.Likeliest(scores)
				best := scores[0]
				for _, z := range scores {
					best = max(best, z)
				}
				for class, z := range scores {
					y[0] = int32(class)
					m.Grad(params, x, y, 1, g)
					f(top*math.Exp(float64(z-best))/float64(t.Train.N), g)
				}
			}
		},
	}
}
