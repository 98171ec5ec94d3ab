package worker

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"tributary/internal/builtin/dataset"
	"tributary/layout"
	"tributary/measure"
	"tributary/objective"
	"tributary/optim"
)

// This file supports objectives that are games, causal graphs or decision problems; see [objective.Problem].

// Sees reports whether the loss reads the model's features. If so, it records their width and resizes the loss's own
// tensors to match.
func (c *lossAdapter) Sees(width int) bool {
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

// compete replaces field, the players' gradients at params, with the competitive direction that the update rule asks
// for. It does nothing for other rules.
func (c *gradientSource) compete(params, field []float32) {
	if c.plan.Rule.Compete == (optim.Competition{}) {
		return
	}
	ts := c.model.Tensors()
	rival := slices.IndexFunc(ts, func(t layout.Tensor) bool { return strings.HasPrefix(t.Name, ownPrefix+c.lossAdapter.loss.Rival) })
	optim.Compete(c.plan.Rule.Compete, field, ts[rival].Offset, func(v, out []float32) { c.hvp(params, v, out) })
}

// mostColumns limits the number of variables in a causal graph, whose formulas hold matrices over all pairs.
const mostColumns = 2000

// checkProblem returns an error if the data or the update rule do not suit the objective, whose own tensors are given,
// or if eval.curvature cannot be measured.
func (t *Task) checkProblem(tensors []layout.Tensor) error {
	p, name := t.problem, t.Spec.Loss.Rule
	if t.Spec.Eval.Curvature {
		if _, err := t.LossSurface(1); err != nil {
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
			return fmt.Errorf("optimizer: %s is a mixed strategy, which must stay a distribution: want project: simplex, or the optimizer exp_gradient", x.Name)
		}
	}
	return err
}

// evalExamples limits the size of the batch on which an objective computes its own metrics.
const evalExamples = 1000

// look computes the objective's gradient at params on examples spread evenly over d. It also returns the batch, from
// which the objective's metrics can be read.
func (t *Task) look(d *dataset.Examples, params []float32) (b batch, grad []float32, err error) {
	on, set := *t, *t.Set
	on.Set, set.Train = &set, d
	if b.model, b.lossAdapter, err = on.newModel(nil); err != nil {
		return b, nil, err
	}
	examples := make([]int, min(d.N, evalExamples))
	for i := range examples {
		examples[i] = i * d.N / len(examples)
	}
	b.task, grad = &on, make([]float32, len(params))
	b.take(examples, b.moment(0))
	b.grad(params, grad)
	return b, grad, nil
}

// problemMeasures returns the job's metrics at params: all, the classification metrics, replaced or extended by those
// that the objective defines. A game is evaluated on its training examples.
func (t *Task) problemMeasures(params []float32, all ...measure.Value) []measure.Value {
	p, on := t.problem, t.Test
	if p.Game {
		on = t.Train
	} else if p.Judge == nil {
		return all
	}
	b, field, err := t.look(on, params)
	if err != nil { // This cannot happen: TaskOn has created the same model.
		return all
	}
	if p.Alone || p.Judge != nil {
		all = nil
	}
	if p.Judge != nil {
		for i, x := range b.lossAdapter.loss.Evaluate() {
			all = append(all, p.Measures[i].Of(x))
		}
	}
	if p.Game {
		all = append(all, objective.Residual.Of(t.residual(b.model.Tensors(), params, field)))
	}
	return all
}

// residual returns how far a game at params is from an equilibrium, given the players' gradients field; see
// [objective.Residual].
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

// Graph returns the edges of the causal graph between the data's columns that the parameters of a graph objective
// represent.
func (t *Task) Graph(params []float32) (edges []dataset.Effect, err error) {
	b, _, err := t.look(t.Test, params)
	if err != nil {
		return nil, err
	}
	for i, by := range b.lossAdapter.loss.Effects() {
		if from, to := i/t.Test.Dim, i%t.Test.Dim; by != 0 && from != to {
			edges = append(edges, dataset.Effect{From: from, To: to, By: by})
		}
	}
	return edges, nil
}

// checkGraph returns an error if a graph objective would get a categorical column. Its one-hot features exclude each
// other, which would appear as causal effects.
func (t *Task) checkGraph() error {
	if t.problem.Graph == nil || t.Schema == nil {
		return nil
	}
	for _, c := range t.Schema.Columns {
		if len(c.Levels) > 0 {
			return fmt.Errorf("data: column %s has words (%.20q), and %s finds effects between numbers: write it as numbers, list it in data.numbers if it holds some, or leave it out with data.ignore", dataset.Printable(c.Name), c.Levels[:min(3, len(c.Levels))], t.Spec.Loss.Rule)
		}
	}
	return nil
}
