package job

import (
	"slices"

	"tributary/internal/base/seeded"
	"tributary/internal/builtin/search"
	"tributary/internal/research/estimate"
	"tributary/measure"
	"tributary/objective"
	"tributary/optim"
	"tributary/world"
)

// Resolved holds the facts about a job's workload that a server needs. The workload is the job's objective,
// environment, gradient estimator and search method. The submitter records these facts, so that a server can run a
// workload that it has no code for. None of them depends on a field that an amendment may change.
type Resolved struct {
	Shadow    optim.ShadowSpec  `json:"shadow,omitzero"`      // result of [Spec.Shadow]
	RankState bool              `json:"rank_state,omitempty"` // result of [Spec.KeepsStates]
	Measures  []measure.Measure `json:"measures,omitempty"`   // result of [Spec.Measures], without those of eval.curvature
	// Directions and Distribution are the results of [Spec.Directions].
	Directions   int         `json:"directions,omitempty"`
	Distribution seeded.Kind `json:"distribution,omitempty"`
	// Join holds the hyper-parameters that the gradient estimator sets for the aggregation rule.
	Join map[string]any `json:"join,omitempty"`
	// StateBytes is the result of [Record.LargeStateBytes].
	StateBytes int64 `json:"state_bytes,omitempty"`
}

// maxMeasures limits the metrics in a record from a peer.
const maxMeasures = 256

// Resolve sets r.Resolved from the workload that this program has registered. It leaves r unchanged if the job names no
// workload, or one that this program lacks.
func (r *Record) Resolve() {
	s := *r.Spec
	if s.Loss.IsZero() && !s.HasWorld() && s.Estimate.IsZero() && !s.IsSearch() || !s.Registered() {
		return
	}
	s.resolved, s.Eval.Curvature = nil, false
	served := s.Served()
	f := &Resolved{Shadow: served.Shadow(), RankState: served.KeepsStates(), Measures: served.Measures(), Join: served.joinHyper()}
	f.Directions, f.Distribution = served.Directions()
	f.StateBytes = (&Record{Spec: served, Tensors: r.Tensors, Data: r.Data}).LargeStateBytes()
	r.Resolved = f
}

// ResolvedSpec returns a copy of r.Spec whose methods answer from r.Resolved instead of looking up the workload. Its
// [Spec.Validate] checks only the settings that servers use. Without r.Resolved it returns r.Spec.
func (r *Record) ResolvedSpec() *Spec {
	if r.Resolved == nil {
		return r.Spec
	}
	s := *r.Spec
	s.resolved = r.Resolved
	return &s
}

// Registered reports whether this program has the objective, environment, gradient estimator and search method that
// the job names.
func (s *Spec) Registered() bool {
	_, hasObjective := objective.Lookup(s.Loss.Rule)
	_, hasEstimator := estimate.Lookup(s.Estimate.Rule)
	_, worldErr := world.Find(s.World.Name)
	hasMethod := slices.ContainsFunc(search.Methods(), func(w search.Method) bool { return w.Name == s.Search.By })
	return (hasObjective || s.Loss.IsZero()) && (hasEstimator || s.Estimate.IsZero()) && (worldErr == nil || !s.HasWorld()) && (hasMethod || !s.IsSearch())
}

// Directions returns the number of random directions along which a rank estimates its gradient, and the distribution
// of their elements. The number is 0 for a job that uses none.
func (s *Spec) Directions() (int, seeded.Kind) {
	if s.resolved != nil {
		return s.resolved.Directions, s.resolved.Distribution
	}
	if e := s.Estimator(); e != nil {
		return e.Vectors, e.Kind
	}
	return 0, seeded.Signs
}

// joinHyper returns the hyper-parameters that the job's gradient estimator sets for its aggregation rule, or nil.
func (s *Spec) joinHyper() map[string]any {
	if s.resolved != nil {
		return s.resolved.Join
	}
	if e := s.Estimator(); e != nil && s.Aggregate.Rule == e.Join {
		return e.JoinHyper
	}
	return nil
}

// check checks facts that come from a peer. The shadow and Join are checked when the rules are created.
func (f *Resolved) check(c *checker) {
	c.between("resolved.measures", len(f.Measures), 0, maxMeasures)
	c.between("resolved.directions", f.Directions, 0, estimate.MaxVectors)
	c.between("resolved.distribution", int(f.Distribution), 0, int(seeded.NumKinds)-1)
}
