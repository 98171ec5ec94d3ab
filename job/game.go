package job

import (
	"cmp"
	"fmt"
	"slices"

	"tributary/layout"
	"tributary/measure"
	"tributary/objective"
	"tributary/optim"
)

// NoModel is the model kind of a job without a network, in which all parameters are the objective's own tensors.
const NoModel = "none"

// Problem returns what the job's objective declares about itself as a game, causal graph or decision problem. It is the
// zero value for an ordinary loss.
func (s *Spec) Problem() objective.Problem {
	d, _ := objective.Lookup(s.Loss.Rule)
	return d.Problem
}

// problemMeasures returns the job's metrics: all, the classification metrics, replaced or extended by those of the
// objective and of eval.curvature.
func (s *Spec) problemMeasures(all ...measure.Measure) []measure.Measure {
	d, _ := objective.Lookup(s.Loss.Rule)
	if d.Alone || d.Measures != nil {
		all = slices.Clone(d.Measures)
	}
	for i, m := range d.Metrics {
		all = slices.Insert(all, i, m.Measure)
	}
	if d.Game {
		all = append(all, objective.Residual)
	}
	return s.withCurvature(all)
}

// withCurvature appends the metrics of eval.curvature to all, if the job asks for them.
func (s *Spec) withCurvature(all []measure.Measure) []measure.Measure {
	if s.Eval.Curvature {
		all = append(all, measure.Sharpness, measure.GradientNorm)
	}
	return all
}

// checkGame reports settings that are incompatible with a game, with an update rule for games, or with an objective
// that has no model.
func (s *Spec) checkGame(c *checker, rule optim.Rule[float32]) {
	p, name, rounds := s.Problem(), s.Loss.Rule, s.Kind().HasRounds()
	switch {
	case p.Alone && s.Model.Kind != NoModel:
		c.bad("model.kind", "got %s, and all parameters of %s are its own: want none", s.Model.Kind, name)
	case !p.Alone && s.Model.Kind == NoModel:
		c.bad("model.kind", "none is for objectives whose parameters are their own, such as nash or cosmo: want one of them, or a model such as mlp")
	case p.Features && p.Game && !p.Alone && len(s.Model.Hidden)+len(s.Model.Channels) == 0:
		c.bad("model.kind", "in %s the hidden layers are a player, and %s has no parameters there: want mlp or cnn", name, s.Model.Kind)
	case p.Alone && p.Features && s.Data.Name == noData:
		c.bad("data.name", "%s learns from the columns of a table: want a csv file, or %s", name, p.Data)
	case p.Alone && s.Data.Label != "":
		c.bad("data.label", "%s predicts no label: leave it out; data.ignore leaves out columns", name)
	case (p.Alone || p.Game) && rounds:
		c.bad("objective.rule", "%s is trained in steps of all ranks: leave out the section federated or decentralized", name)
	case p.Alone && (s.Eval.Curvature || s.Model.Adapters != Adapters{}):
		c.bad("model.kind", "eval.curvature and model.adapters are for networks, and %s has none: leave them out", name)
	case p.Game && !s.Estimate.IsZero():
		c.bad("estimate", "%s is a game, whose field does not follow from one loss: leave out the estimate", name)
	}
	if l, err := s.loss(); err == nil && p.Check != nil {
		c.errors("objective.hyper", p.Check(l.Hyper()))
	}
	if rule == nil {
		return
	}
	switch r := rule.Spec(); {
	case (p.Game || r.Game) && s.Staleness != 0 && len(r.Phases) == 1: // else checkStale says it
		c.bad("staleness", "got %d, but all players of a game must move from the same version: want 0", s.Staleness)
	case (p.Game || r.Game) && s.Closing.Late == LateCounts:
		c.bad("closing.late", "all players of a game must move from the same version: want drop")
	case r.Compete != optim.Competition{} && p.Rival == "" && !s.OwnWorkers():
		c.bad("optimizer.rule", "%s needs a player that maximises, and this job has no parameters of one: want an objective such as saddle or dann, or another optimizer", r.Name)
	case p.Game && r.NeedsLoss:
		c.bad("optimizer.rule", "%s chooses its step by the loss, and a game has none: want another optimizer, such as extragradient", r.Name)
	}
}

// project wraps rule so that it projects the parameters onto the constraint set that text describes; see
// [optim.ParseSet].
func project(rule optim.Rule[float32], text string) (optim.Rule[float32], error) {
	set, err := optim.ParseSet(text)
	if err != nil {
		return nil, err
	}
	return optim.Project(rule, set)
}

// Sets returns the constraint set of the default group, followed by the set of each of [Optimizer.Groups].
func (o *Optimizer) Sets() []optim.Set {
	sets := make([]optim.Set, 1+len(o.Groups))
	for i, g := range append([]Group{{}}, o.Groups...) {
		if rule, err := optim.New[float32](o.group(&g)); err == nil {
			if rule, err = project(rule, cmp.Or(g.Project, o.Project)); err == nil { // else the job is refused
				sets[i] = rule.Spec().Within
			}
		}
	}
	return sets
}

// checkSets checks that the constraint sets suit the tensors, and that patterns in hyper-parameters match some tensor.
// The tensors must already be assigned to groups.
func (o *Optimizer) checkSets(c *checker, tensors []layout.Tensor) {
	sets := o.Sets()
	for _, t := range tensors {
		row := t.Shape[min(1, max(0, len(t.Shape)-1)):]
		if !t.Buffer && sets[t.Group].Kind == optim.Simplex && !slices.ContainsFunc(row, func(n int) bool { return n > 1 }) {
			c.bad("optimizer", "%s has rows of one element, which in a simplex is always 1: put it in a group with another set, such as project: box 0 1", t.Name)
		}
	}
	d, _ := optim.Lookup(o.Rule)
	values, _ := d.Resolve(o.Hyper) // checked with the rule
	for _, h := range d.Hypers {
		patterns, _ := values[h.Name].(optim.Patterns)
		for i, p := range patterns {
			c.matching(fmt.Sprintf("optimizer.hyper.%s[%d]", h.Name, i), p, tensors, func(*layout.Tensor) {})
		}
	}
}
