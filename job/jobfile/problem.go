package jobfile

import (
	"cmp"

	"go.yaml.in/yaml/v3"

	"tributary/job"
	"tributary/objective"
	"tributary/optim"
)

// expandProblem sets the model, data and update rule that an objective such as a game declares as its defaults. It
// changes only fields that still have the general defaults and that the file does not set.
func expandProblem(s *job.Spec, root *yaml.Node) {
	d, ok := objective.Lookup(valueAt(root, "objective", "rule"))
	if !ok || d.Name == s.Loss.Rule {
		return
	}
	p, plain := &d.Problem, job.Default()
	if p.Alone {
		s.Model = job.Model{Kind: job.NoModel}
	}
	if p.Data != "" && s.Data.Name == plain.Data.Name {
		s.Data.Name = p.Data
	}
	if p.Rule == "" || s.Optimizer.Rule != plain.Optimizer.Rule || valueAt(root, "optimizer", "rule") != "" {
		return
	}
	s.Optimizer.Rule, s.Optimizer.Hyper, s.Optimizer.Schedule = p.Rule, map[string]any{"lr": p.Rate}, optim.ScheduleSpec{Kind: cmp.Or(p.Schedule, "constant")}
	s.Steps = max(s.Steps, p.Steps)
}
