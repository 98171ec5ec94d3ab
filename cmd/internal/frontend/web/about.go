package web

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"tributary/cmd/internal/frontend/jobflags"
	"tributary/fedopt"
	"tributary/job"
)

// about returns a short description of what a job trains.
func about(s *job.Spec, parameters int) string {
	model := modelOf(s)
	if data := dataOf(s); data != "" {
		model += " on " + data
	}
	parts := []string{model, ruleOf(s)}
	if parameters > 0 {
		parts = append(parts, fmt.Sprintf("%d parameters", parameters))
	}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ", ")
}

// dataOf returns what a job learns from: its environment, file or built-in data set. It returns "" for none.
func dataOf(s *job.Spec) string {
	if s.Data.Name == "none" {
		return s.World.Name
	}
	return cmp.Or(s.World.Name, s.Data.Path, s.Data.Name)
}

// title returns the heading of the run's page: its job's name or, if that was derived from a data file's, the file's name.
func (r *run) title() string {
	name := cmp.Or(r.status.Job, r.job, r.id)
	if r.spec.Data.Path != "" && name == jobflags.NameFrom(r.spec.Data.Path) {
		return filepath.Base(r.spec.Data.Path)
	}
	return name
}

// modelOf returns the kind of a job's model with its hidden layers, such as "mlp 64-32".
func modelOf(s *job.Spec) string {
	model := s.Model.Kind
	for i, n := range s.Model.Hidden {
		model += fmt.Sprintf("%c%d", " -"[min(i, 1)], n)
	}
	return model
}

// ruleOf returns what trains a job: the nodes' rule, the federated strategy or the optimizer.
func ruleOf(s *job.Spec) string {
	strategy, err := fedopt.Find(cmp.Or(s.Strategy, "FedAvg"))
	switch {
	case err != nil || !s.IsFederated():
		return cmp.Or(s.Decentralized.Rule, s.Strategy, s.Optimizer.Rule)
	case s.Optimizer.Rule != "" && s.Optimizer.Rule != strategy.Rule:
		return strategy.Name + " with " + s.Optimizer.Rule
	}
	return strategy.Name
}
