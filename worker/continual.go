package worker

import (
	"fmt"
	"math"
	"slices"

	"tributary/checkpoint"
	"tributary/internal/builtin/train"
	"tributary/job"
	"tributary/layout"
	"tributary/objective"
)

// continualState holds what a continual-learning objective saved about earlier tasks in a model file.
type continualState struct {
	tensors []layout.Tensor // tensors has the earlier parameters as one row, then the objective's saved tensors.
	data    [][]float64
	digest  string
}

// maxContinualLen is the largest number of values in one tensor of the continual-learning state.
const maxContinualLen = 1 << 24

// continualLayout returns the layout of a model file with continual-learning state: the model's tensors, then those
// that the objective saves. It also returns the number of the model's parameters.
func continualLayout(l *objective.Loss, model train.Model) (*layout.Layout, int, error) {
	own, err := layout.New(model.Tensors(), 0)
	if err != nil {
		return nil, 0, err
	}
	ts := own.Tensors
	for _, t := range l.Past(l.Hyper(), own.P) {
		if t.Len > maxContinualLen {
			return nil, 0, fmt.Errorf("objective: %s would keep %d numbers for %d parameters, want up to %d: a smaller model, or a hyper-parameter that keeps fewer (tributary rules --objective %s)", l.Name, t.Len, own.P, maxContinualLen, l.Name)
		}
		t.Name = "past." + t.Name
		ts = append(ts[:len(ts):len(ts)], t)
	}
	all, err := layout.New(ts, 0)
	return all, own.P, err
}

// loadContinualState loads the state of earlier tasks from the file objective.past into the loss c, if its objective
// uses such a state.
func (t *Task) loadContinualState(c *lossAdapter) error {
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
	l, n, err := continualLayout(c.loss, m)
	if err != nil || t.Spec.Loss.Past == "" {
		return err
	}
	x, err := checkpoint.ReadSafetensors(t.Spec.Loss.Past, l)
	if err != nil {
		return fmt.Errorf("objective.past: %w; want the model of a job with objective %s and the same layers", err, c.loss.Name)
	}
	if scaleDifferently(schemaOfModel(t.Spec.Loss.Past), t.Schema) { // A diagonal curvature has no equivalent in the other scaling.
		return fmt.Errorf("objective.past: %s scales numbers differently from this job, and the state of %s cannot be converted: train both tasks with data.scaling=range",
			t.Spec.Loss.Past, c.loss.Name)
	}
	c.continual.digest = checkpoint.Digest(x)
	c.continual.add(layout.Tensor{Name: "past", Shape: []int{1, n}}, x[:n])
	own := len(m.Tensors())
	for i, t := range c.loss.Past(c.loss.Hyper(), n) {
		at := &l.Tensors[own+i]
		c.continual.add(t, x[at.Offset:at.Offset+at.Len])
	}
	return nil
}

func (p *continualState) add(t layout.Tensor, x []float32) {
	wide := make([]float64, len(x))
	for i, v := range x {
		wide[i] = float64(v)
	}
	p.tensors, p.data = append(p.tensors, t), append(p.data, wide)
}

// WithContinualState returns the layout and parameters of a finished model, extended by the state that its
// continual-learning objective needs in the next task. It reads the job's data. For other objectives, and if only
// registered clients have the data, it returns l and params unchanged.
func WithContinualState(rec *job.Record, l *layout.Layout, params []float32) (*layout.Layout, []float32, error) {
	if d, ok := objective.Lookup(rec.Spec.Loss.Rule); !ok || d.Past == nil || rec.Spec.HasRegisteredClients() {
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
	all, n, err := continualLayout(c.loss, m)
	if err != nil {
		return nil, nil, err
	}
	now, first := [][]float64(nil), len(c.continual.data) == 0
	if !first {
		now = c.continual.data[1:]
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

// taskAt describes a finished task to a continual-learning objective: the loss, Hessian and per-example gradients of
// model m at params over the training data. first is true if no task came before it.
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
