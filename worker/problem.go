package worker

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/client"
	"tributary/dataset"
	"tributary/layout"
	"tributary/measure"
	"tributary/objective"
	"tributary/optim"
)

// What the worker does for objectives that are games, graphs or decisions: [objective.Problem].

// Sees implements [train.Featured].
func (c *criterion) Sees(width int) bool {
	if !c.loss.Problem.Features {
		return false
	}
	if c.loss.Sees(width); c.loss.Own != nil {
		for i, t := range c.loss.Own(c.loss.Hyper(), c.classes) {
			t.Name = c.tensors[i].Name
			c.tensors[i] = t
		}
	}
	return true
}

// stage is how far the job is at work.
func (c *calculator) stage(work *client.Work) objective.Stage {
	return objective.Stage{Update: work.Update, Updates: c.task.Spec.Steps, Probe: c.plan.Rule.Probes && work.Phase == 0}
}

// compete turns the field of the current batch into the direction that the rule asks for, if any.
func (c *calculator) compete(params, field []float32) {
	if c.plan.Rule.Compete == (optim.Competition{}) {
		return
	}
	ts := c.model.Tensors()
	rival := slices.IndexFunc(ts, func(t layout.Tensor) bool { return strings.HasPrefix(t.Name, ownPrefix+c.criterion.loss.Rival) })
	optim.Compete(c.plan.Rule.Compete, field, ts[rival].Offset, func(v, out []float32) { c.hvp(params, v, out) })
}

// mostColumns bounds a graph, whose formulas hold some matrices of all pairs.
const mostColumns = 2000

// checkProblem says what is wrong with the objective's tensors.
func (t *Task) checkProblem(tensors []layout.Tensor) error {
	p, name := t.Spec.Problem(), t.Spec.Loss.Rule
	if t.Spec.Eval.Curvature {
		if _, err := t.Around(1); err != nil {
			return fmt.Errorf("eval.curvature: %w", err)
		}
	}
	if n := t.Train.Dim; p.Graph != nil && (n < 2 || n > mostColumns) {
		return fmt.Errorf("objective: %s finds effects between 2 to %d columns, and %s has %d", name, mostColumns, t.Train.Name, n)
	}
	if p.Rival != "" && !slices.ContainsFunc(tensors, func(t layout.Tensor) bool { return strings.HasPrefix(t.Name, ownPrefix+p.Rival) }) {
		return fmt.Errorf("objective: the second player of %s has no parameters: want a tensor of its own that begins with %q", name, p.Rival)
	}
	if !p.Strategies {
		return nil
	}
	tensors, err := t.Spec.Optimizer.Assign(tensors)
	sets := t.Spec.Optimizer.Sets()
	for i := range tensors {
		if x := &tensors[i]; sets[x.Group].Kind != optim.Simplex {
			return fmt.Errorf("optimizer: %s is a mixed strategy, which must stay a distribution: want project: simplex, or the rule exp_gradient", x.Name)
		}
	}
	return err
}

// judgedExamples bound the batch that an objective judges a model by.
const judgedExamples = 1000

// look takes the objective at params, of examples spread over d, and returns its gradient.
func (t *Task) look(d *dataset.Examples, params []float32) (b batch, grad []float32, err error) {
	on, set := *t, *t.Set
	on.Set, set.Train = &set, d
	if b.model, b.criterion, err = on.newModel(nil); err != nil {
		return b, nil, err
	}
	examples := make([]int, min(d.N, judgedExamples))
	for i := range examples {
		examples[i] = i * d.N / len(examples)
	}
	b.task, grad = &on, make([]float32, len(params))
	b.take(examples, b.moment(0))
	b.grad(params, grad)
	return b, grad, nil
}

// judge returns the job's measures, given those of its model as a classifier. A game is measured
// on the examples that it is played on.
func (t *Task) judge(params []float32, all ...measure.Value) []measure.Value {
	p, on := t.Spec.Problem(), t.Test
	if p.Game {
		on = t.Train
	} else if p.Judge == nil {
		return all
	}
	b, field, err := t.look(on, params)
	if err != nil { // it was made with the task
		return all
	}
	if p.Alone || p.Judge != nil {
		all = nil
	}
	if p.Judge != nil {
		for i, x := range b.criterion.loss.Judged() {
			all = append(all, p.Measures[i].Of(x))
		}
	}
	if p.Game {
		all = append(all, objective.Residual.Of(t.residual(b.model.Tensors(), params, field)))
	}
	return all
}

// residual is [objective.Residual].
func (t *Task) residual(tensors []layout.Tensor, params, field []float32) (length float64) {
	tensors, err := t.Spec.Optimizer.Assign(tensors)
	if err != nil {
		return math.NaN()
	}
	sets := t.Spec.Optimizer.Sets()
	for _, x := range tensors {
		length = math.Hypot(length, optim.Residual(sets[x.Group], params[x.Offset:][:x.Len], field[x.Offset:][:x.Len], x.RowLen()))
	}
	return length
}

// Graph returns the effects between the columns of the data that an objective such as cosmo has
// found at params.
func (t *Task) Graph(params []float32) (edges []dataset.Effect, err error) {
	b, _, err := t.look(t.Test, params)
	if err != nil {
		return nil, err
	}
	for i, by := range b.criterion.loss.Effects() {
		if from, to := i/t.Test.Dim, i%t.Test.Dim; by != 0 && from != to {
			edges = append(edges, dataset.Effect{From: from, To: to, By: by})
		}
	}
	return edges, nil
}

// checkGraph refuses columns of words: their features exclude each other, which would show as effects.
func (t *Task) checkGraph() error {
	if t.Spec.Problem().Graph == nil || t.Schema == nil {
		return nil
	}
	for _, c := range t.Schema.Columns {
		if len(c.Levels) > 0 {
			return fmt.Errorf("data: column %s has words (%.20q), and %s finds effects between numbers: write it as numbers, or leave it out with data.ignore", dataset.Printable(c.Name), c.Levels[:min(3, len(c.Levels))], t.Spec.Loss.Rule)
		}
	}
	return nil
}
