package jobfile

import (
	"strconv"
	"time"

	"go.yaml.in/yaml/v3"

	"tributary/internal/core/round"
	"tributary/job"
)

var (
	defaultDiLoCo   = job.DiLoCo{Every: 100, Fragments: 1, Align: round.Shift, Mix: 0.5}
	defaultLearners = job.Learners{Count: 4, Repair: job.Duration(10 * time.Minute), LR: 0.003}
)

// expandDiLoCo sets the defaults that come with the sections diloco and learners.
func expandDiLoCo(s *job.Spec, root *yaml.Node) {
	simulated := nodeAt(root, "learners") != nil
	if !s.HasFragments() && (simulated || nodeAt(root, "diloco") != nil) {
		s.DiLoCo, s.Ranks, s.Workers = defaultDiLoCo, 64, 1
		s.Checkpoint.Every, s.Timeouts.Worker = 10, job.Duration(time.Minute)
		if valueAt(root, "optimizer", "rule") == "" {
			s.Optimizer.Rule, s.Optimizer.Hyper = "sgd", map[string]any{"lr": 0.7, "momentum": 0.9, "nesterov": true}
		}
	}
	if rule := valueAt(root, "aggregate", "rule"); s.HasFragments() && rule != "" && rule != s.Aggregate.Rule {
		if delete(s.Aggregate.Hyper, "by_tensor"); rule == "rda" {
			s.Aggregate.Hyper = map[string]any{"by_tensor": true}
		}
	}
	if !simulated {
		return
	}
	if s.Learners.Count == 0 {
		s.Learners = defaultLearners
	}
	if n, err := strconv.Atoi(valueAt(root, "learners", "count")); err == nil {
		s.Ranks = max(s.Ranks, n)
	}
}
