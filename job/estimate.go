package job

import (
	"cmp"
	"errors"
	"slices"

	"tributary/internal/research/estimate"
	"tributary/layout"
	"tributary/optim"
)

// differentiated lists the roles that need more than a plain gradient, and so cannot be estimated from losses.
var differentiated = []optim.Role{optim.HessDiag, optim.HessGrad, optim.GradKD}

// checkEstimate checks the job's gradient estimator and its compatibility with the rest of the job.
func (s *Spec) checkEstimate(c *checker, rule optim.Rule[float32]) {
	if s.Estimate.IsZero() {
		return
	}
	m, err := estimate.New(s.Estimate)
	if err != nil {
		path := "estimate.hyper"
		if errors.Is(err, estimate.ErrUnknown) {
			path = "estimate.rule"
		}
		c.errors(path, err)
		return
	}
	if s.OwnWorkers() && !m.Seeded() {
		c.bad("estimate.rule", "%s is for built-in models: workers of a model of tensors push directions", s.Estimate.Rule)
	}
	if s.Data.Partition != (Partition{}) {
		c.bad("data.partition", "estimates compare losses of the same examples at all ranks: leave it out")
	}
	c.estimateObjective(s, m)
	rounds := s.Kind().HasRounds()
	if join := cmp.Or(m.Join, "mean"); !rounds && m.Join != "" && s.RankCount() > 1 && s.Aggregate.Name() != join {
		c.bad("aggregate.rule", "got %s, and what ranks push with estimate: %s is joined by %s", s.Aggregate.Name(), s.Estimate.Rule, join)
	}
	if m.Join != "" && s.Staleness != 0 {
		c.bad("staleness", "got %d, but each rank has a part of the estimate by %s, and all parts belong to one version: want 0", s.Staleness, s.Estimate.Rule)
	}
	if rule == nil {
		return
	}
	spec := rule.Spec()
	if slices.ContainsFunc(spec.AllRoles(), func(r optim.Role) bool { return slices.Contains(differentiated, r) }) {
		c.bad("estimate", "%s needs more than gradients, which losses alone do not give: want an optimizer that pushes grad alone, such as adamw or sgd", spec.Name)
	}
	if m.State != nil && (len(spec.Phases) > 1 || len(spec.AllRoles()) > 1 || rounds) {
		c.bad("estimate", "%s remembers something of each step, which has to have one push of each rank: want an optimizer such as sgd, and no rounds", s.Estimate.Rule)
	}
}

// estimateObjective reports objectives and client settings that do not work with estimated gradients, because they need
// derivatives or change whenever the loss is evaluated.
func (c *checker) estimateObjective(s *Spec, m *estimate.Method) {
	if l, err := s.LocalWork(); err == nil && s.IsFederated() && (l.SecondOrder || l.Surrogate > 0) {
		c.bad("federated.local", "second_order and surrogate need derivatives, which an estimate does not have: leave them out")
	}
	if s.Loss.IsZero() {
		return
	}
	l, err := s.loss()
	if err != nil {
		return // checkObjective reports it.
	}
	switch {
	case l.Against != nil:
		c.bad("estimate", "%s moves adversarial copies along gradients, which an estimate does not have: want another objective", l.Name)
	case l.Memory != nil || l.Carries():
		c.bad("estimate", "%s keeps values that change whenever its loss is taken, and an estimate takes many: want another objective", l.Name)
	case l.Estimate:
		c.bad("estimate", "%s has a value that is no loss, and an estimate has nothing else: want another objective", l.Name)
	}
}

// Estimator returns the method by which the job estimates gradients from losses. It returns nil if the job computes
// exact gradients or the estimator's settings are invalid, and for the result of [Record.ResolvedSpec].
func (s *Spec) Estimator() *estimate.Method {
	if s.Estimate.IsZero() || s.resolved != nil {
		return nil
	}
	m, err := estimate.New(s.Estimate)
	if err != nil {
		return nil
	}
	return m
}

// checkSeeds reports settings that are incompatible with the encoding seeds, which sends only the weights of random
// directions.
func (s *Spec) checkSeeds(c *checker) {
	const path = "encoding.push"
	switch e := s.Estimator(); {
	case s.Kind().HasRounds(): // The table of sections refuses it.
	case e == nil && s.Estimate.IsZero():
		c.bad(path, "seeds sends the weights of random directions in place of a gradient: want estimate: directions with it, or another encoding such as int8")
	case e != nil && !e.Seeded():
		c.bad(path, "seeds sends the weights of random directions, and with these settings the estimate by %s is no sum of them: want estimate: directions, or encoding: f32", s.Estimate.Rule)
	case slices.ContainsFunc(s.Model.Tensors, func(t layout.Tensor) bool { return t.Buffer }):
		c.bad(path, "seeds has no room for the values of buffers, such as running means: want f32, or a model without them")
	}
}
