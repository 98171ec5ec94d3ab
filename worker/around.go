package worker

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"tributary/internal/rng"
	"tributary/layout"
	"tributary/measure"
	"tributary/objective"
	"tributary/search/landscape"
	"tributary/train"
)

// Around looks at the loss around parameters of the task's model: the mean cross-entropy of a
// fixed sample of the training examples. It is used by one goroutine.
type Around struct {
	model train.Model
	x     []float32
	y     []int32
	seed  uint64
	all   []layout.Tensor // of the job, with the objective's own
	moved []float32       // scratch of LossAt
}

// Around takes so many training examples, drawn by the seed, or all if there are fewer.
func (t *Task) Around(examples int) (*Around, error) {
	if d, _ := objective.Lookup(t.Spec.Loss.Rule); d.Encoder != nil {
		return nil, fmt.Errorf("a model of the objective %s puts out features, which have no cross-entropy: want one of another objective", d.Name)
	}
	if t.World != nil {
		return nil, errors.New("the loss around a model is taken on data, and this job has a world: try ps play")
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
	a := &Around{model: m, all: whole.Tensors(), x: make([]float32, len(order)*t.Train.Dim), y: make([]int32, len(order)), seed: t.Spec.Seed}
	t.Train.Gather(order, a.x, a.y)
	return a, nil
}

// Fork returns one for another goroutine, with the same examples.
func (a *Around) Fork(t *Task) (*Around, error) {
	b := *a
	b.moved = nil
	var err error
	b.model, err = train.NewModel(t.model, train.Shape(t.Train.Shape()))
	return &b, err
}

// Tensors are those of the model.
func (a *Around) Tensors() []layout.Tensor { return a.model.Tensors() }

// Examples is how many the sample has.
func (a *Around) Examples() int { return len(a.y) }

// Loss is that of the sample at params.
func (a *Around) Loss(params []float32) float64 {
	loss, _ := a.model.Eval(params, a.x, a.y, len(a.y))
	return loss
}

// Curvature is how the loss bends at a point.
type Curvature struct {
	Largest  float64 // eigenvalue of the Hessian
	Gradient float64 // its length
	Along    float64 // curvature in the direction of the gradient
}

// lanczosSteps finds the largest eigenvalue to some three digits.
const lanczosSteps = 16

// Curvature measures the loss of the sample at params.
func (a *Around) Curvature(params []float32) Curvature {
	n := a.size()
	params = params[:n]
	grad, v32, out32 := make([]float32, n), make([]float32, n), make([]float32, n)
	times := func(v, out []float64) {
		for i, x := range v {
			v32[i] = float32(x)
		}
		a.model.HVP(params, v32, a.x, a.y, len(a.y), out32)
		for i, x := range out32 {
			out[i] = float64(x)
		}
	}
	a.model.Grad(params, a.x, a.y, len(a.y), grad)
	g, sum := make([]float64, n), 0.0
	for i, x := range grad {
		g[i] = float64(x)
		sum += g[i] * g[i]
	}
	c := Curvature{Gradient: math.Sqrt(sum)}
	ritz, _, _ := landscape.Lanczos(times, landscape.Draw(a.seed, 0, n), lanczosSteps)
	if c.Largest = ritz[len(ritz)-1]; sum > 0 {
		c.Along = landscape.Rayleigh(times, g)
	}
	return c
}

// size is the number of the layers' parameters.
func (a *Around) size() int {
	last := a.Tensors()[len(a.Tensors())-1]
	return last.Offset + last.Len
}

// curvatureExamples bound the sample that the curvature is measured on while a job trains.
const curvatureExamples = 1000

// curvature are the measures of eval.curvature; none without it.
func (t *Task) curvature(params []float32) []measure.Value {
	if !t.Spec.Eval.Curvature {
		return nil
	}
	a, err := t.Around(curvatureExamples)
	if err != nil { // such a job is refused
		return nil
	}
	c := a.Curvature(params)
	return []measure.Value{measure.Sharpness.Of(c.Largest), measure.GradientNorm.Of(c.Gradient)}
}
