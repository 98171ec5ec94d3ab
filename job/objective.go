package job

import (
	"errors"
	"slices"
	"strings"

	"tributary/objective"
	"tributary/optim"
)

// checkObjective checks the objective of a built-in model and its compatibility with the rest of the job.
func (s *Spec) checkObjective(c *checker, rule optim.Rule[float32]) {
	if s.Loss.IsZero() || s.OwnWorkers() {
		return
	}
	kind := s.Kind()
	l, err := s.loss()
	switch {
	case s.Loss.Rule == "":
		c.bad("objective.rule", "is missing beside the objective's other fields: name one (tributary rules --objective), or leave these out for cross-entropy")
		return
	case errors.Is(err, objective.ErrUnknown) && strings.Contains(strings.ToLower(s.Loss.Rule), "cross"):
		c.bad("objective.rule", "cross-entropy is the loss of a job without an objective: leave it out")
		return
	case errors.Is(err, objective.ErrUnknown):
		c.errors("objective.rule", err)
		return
	case err != nil:
		c.errors("objective.hyper", err)
		return
	case l.Constant:
		c.bad("objective.rule", "%s has the gradient 0 everywhere: it measures models and trains none", l.Name)
		return
	case l.Library:
		c.bad("objective.rule", "%s is for workers of one's own, written in Go: the built-in one lacks what it takes (tributary rules --objective %s)", l.Name, l.Name)
		return
	case rule == nil:
		return
	case l.Past == nil && !l.Views() && s.Loss.Past != "":
		c.bad("objective.past", "%s uses no model of earlier tasks: want aqc, neural_consolidation or sy_con, or no past", l.Name)
		return
	case l.Past != nil && s.Model.Adapters != (Adapters{}):
		c.bad("objective.rule", "%s regularizes all parameters of a model, and adapters are trained in their place: leave out one of the two", l.Name)
		return
	case l.Encoder != nil && (s.Model.Adapters != (Adapters{}) || s.Distill.Teacher != "" || s.Eval.Curvature):
		c.bad("objective.rule", "%s has the model put out features, and model.adapters, distill and eval.curvature need scores of classes: leave these out", l.Name)
	case l.Memory != nil && l.Encoder != nil && kind == KindFederated:
		c.bad("objective.hyper", "%s keeps a queue for every rank, and clients have no room for that: want its form without one (tributary rules --objective %[1]s)", l.Name)
	case l.Memory != nil && kind.HasRounds():
		c.bad("objective.rule", "%s remembers something of the examples of every rank, and clients have no room for that: want another objective, such as ldr", l.Name)
	case kind == KindDecentralized && (l.Carries() || l.Shadow != nil):
		c.bad("objective.rule", "%s has a value that servers keep, and decentralized jobs have none: want another objective, or federated", l.Name)
	}
	if !kind.HasRounds() {
		s.checkRanks(c, l)
	}
	spec := rule.Spec()
	if l.Draw != nil && s.wantsFull(spec) {
		c.bad("objective.rule", "%s forms its own batches, and a gradient over all examples at once is asked for: want another optimizer, or another objective of clients", l.Name)
	}
	second := slices.ContainsFunc(spec.AllRoles(), func(r optim.Role) bool { return r == optim.HessDiag || r == optim.HessGrad })
	switch {
	case l.Estimate && spec.NeedsLoss:
		c.bad("objective.rule", "%s has a value that is no loss, and %s chooses its step by the loss: want another optimizer, such as adamw", l.Name, spec.Name)
	case l.Flat && second:
		c.bad("objective.rule", "%s has no second derivative, which %s needs: want an optimizer that pushes grad alone (%s)", l.Name, spec.Name, strings.Join([]string{"adamw", "lamb", "sgd"}, ", "))
	}
}

// checkTarget checks that the job's objective uses data.target, if that is set.
func (s *Spec) checkTarget(c *checker) {
	d, known := objective.Lookup(s.Loss.Rule)
	if s.Data.Target != "" && (known || s.Loss.IsZero()) && !slices.Contains(d.Columns, objective.TargetDomain) {
		c.bad("data.target", "is the second file of domain adaptation: want the objective dann or cdan; data.label names the column to predict")
	}
}

func (s *Spec) loss() (*objective.Loss, error) { return objective.New(s.Loss) }

// checkRanks checks objective.ranks, the list of ranks that use the objective l.
func (s *Spec) checkRanks(c *checker, l *objective.Loss) {
	if len(s.Loss.Ranks) == 0 {
		return
	}
	switch n := s.RankCount(); {
	case l.Own != nil || l.Memory != nil:
		c.bad("objective.ranks", "%s learns or remembers something of its own, for which it needs all ranks: leave ranks out", l.Name)
	case slices.Min(s.Loss.Ranks) < 0 || slices.Max(s.Loss.Ranks) >= n:
		c.bad("objective.ranks", "want ranks from 0 to %d, got %v", n-1, s.Loss.Ranks)
	}
}

// KeepsStates reports whether ranks or clients keep a state between steps, which each contribution then carries.
func (s *Spec) KeepsStates() bool {
	if s.resolved != nil {
		return s.resolved.RankState
	}
	if e := s.Estimator(); e != nil && e.State != nil {
		return true
	}
	return s.RankState || s.HasWorld() && s.Kind() != KindFederated || s.KeepsClients() || s.remembers()
}

// remembers reports whether the objective, with the job's hyper-parameters, keeps values for each rank between steps.
func (s *Spec) remembers() bool {
	if d, _ := objective.Lookup(s.Loss.Rule); d.Memory == nil {
		return false
	}
	l, err := s.loss()
	return err == nil && l.Memory != nil
}

// wantsFull reports whether workers take gradients over all of their examples.
func (s *Spec) wantsFull(rule *optim.Spec) bool {
	if s.IsFederated() {
		o, err := s.LocalWork()
		return err == nil && o.WantsFull()
	}
	return slices.Contains(rule.AllRoles(), optim.FullGrad)
}
