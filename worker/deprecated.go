package worker

import (
	"context"

	"tributary/job"
	"tributary/layout"
	"tributary/measure"
	"tributary/search"
	"tributary/watch"
)

// Deprecated: Use [LossSurface].
type Around = LossSurface

// Deprecated: Use [ClientEval].
type Judgement = ClientEval

// Deprecated: Use [Task.LossSurface].
func (t *Task) Around(examples int) (*LossSurface, error) { return t.LossSurface(examples) }

// Deprecated: Use [Task.RunLocal].
func (t *Task) Alone(ctx context.Context, each func(Evaluated) error) ([]float32, error) {
	return t.RunLocal(ctx, each)
}

// Deprecated: Use [Task.Evaluators].
func (t *Task) Judges(update uint64) []int { return t.Evaluators(update) }

// Deprecated: Use [Task.InitialParams].
func (t *Task) First(l *layout.Layout) ([]float32, error) { return t.InitialParams(l) }

// Deprecated: Use [Clients.EvalClient].
func (c *Clients) Judge(w []float32, client int) ClientEval { return c.EvalClient(w, client) }

// Deprecated: Use [SumClientEvals].
func Judged(of []ClientEval) *watch.Judged { return SumClientEvals(of) }

// Deprecated: Use [TrialMeasures].
func JudgedAs(s *job.Spec, r *search.Row) []measure.Value { return TrialMeasures(s, r) }

// Deprecated: Use [HasInitialParams].
func GivesFirst(s *job.Spec) bool { return HasInitialParams(s) }

// Deprecated: Use [InitialParams].
func FirstParams(s *job.Spec, l *layout.Layout) ([]float32, error) { return InitialParams(s, l) }

// Deprecated: Use [MergeAdapters].
func Whole(rec *job.Record, l *layout.Layout, params []float32) (*layout.Layout, []float32, error) {
	return MergeAdapters(rec, l, params)
}

// Deprecated: Use [WithContinualState].
func Remembered(rec *job.Record, l *layout.Layout, params []float32) (*layout.Layout, []float32, error) {
	return WithContinualState(rec, l, params)
}
