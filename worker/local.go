package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/aggregate"
	"tributary/internal/core/protocol"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/measure"
	"tributary/optim"
)

// ErrNotFinite is returned when training diverges, so that the loss or a metric is NaN or infinite.
var ErrNotFinite = errors.New("the loss is not finite")

// Evaluated is the result of evaluating a model after Step updates.
type Evaluated struct {
	Step           uint64
	Loss, Accuracy float64 // Both are measured on the test set.
	// Measures are all metrics of the job, in the order of [job.Spec.Measures]. The first is the main metric.
	Measures []measure.Value
	Params   []float32 // Params are the parameters that were evaluated.
}

// RunLocal trains a synchronous job in the calling goroutine, without a cluster, and returns the final parameters at
// the rule's evaluation point. The result is bitwise identical to a cluster's. If each is not nil, it is called with
// every evaluation (eval.every) and can end the run by returning an error.
func (t *Task) RunLocal(ctx context.Context, each func(Evaluated) error) ([]float32, error) {
	s := t.Spec
	switch kind := s.Kind(); {
	case kind.HasRounds():
		return nil, fmt.Errorf("job %q has rounds: want package internal/sim/federated", s.Name)
	case kind == job.KindSearch:
		return nil, fmt.Errorf("job %q is a search: want one of its trials", s.Name)
	case s.Staleness != 0 || s.Closing.Impatient():
		return nil, fmt.Errorf("job %q: a trial waits for all ranks in every step: want staleness 0 and no quorum", s.Name)
	case !s.Encoding.Exact():
		return nil, fmt.Errorf("job %q: a trial has no network: want encoding f32 or seeds", s.Name)
	}
	rec, err := t.Record()
	if err != nil {
		return nil, err
	}
	p, err := plan.CompileAlone(rec)
	if err != nil {
		return nil, err
	}
	first, err := t.InitialParams(p.Layout)
	if err != nil {
		return nil, err
	}
	return newLocalRun(t, p, first).run(ctx, each)
}

// localRun trains a job without a cluster, by aggregating and applying the ranks' gradients itself. It is used by one
// goroutine.
type localRun struct {
	task   *Task
	plan   *plan.Pipeline
	pushed []map[optim.Role][]float32 // pushed holds the vectors of each rank, by role.
	rule   *optim.Runner[float32]
	agg    *aggregate.Runner[float32]
}

// newLocalRun returns a run that starts from params, or from parameters initialized by the seed if params is nil.
func newLocalRun(task *Task, p *plan.Pipeline, params []float32) *localRun {
	if params == nil {
		params = make([]float32, p.Layout.P)
		p.Layout.InitParams(task.Spec.Seed, layout.Range{Hi: p.Layout.P}, params)
	}
	t := &localRun{task: task, plan: p, pushed: make([]map[optim.Role][]float32, p.Ranks),
		rule: optim.NewRunner(p.Rule, p.Layout, params, optim.RunnerOptions{Seed: task.Spec.Seed}),
		agg:  aggregate.NewRunner(p.Agg, p.Layout, aggregate.RunnerOptions{Ranks: p.Ranks, Bundle: p.Bundle, BundleParts: p.BundleParts, Seed: p.Seed})}
	for i := range t.pushed {
		t.pushed[i] = map[optim.Role][]float32{}
	}
	return t
}

// buffer returns the vector into which a rank's contribution for a role is computed.
func (t *localRun) buffer(rank int, role optim.Role) []float32 {
	x := t.pushed[rank][role]
	if x == nil {
		x = make([]float32, t.plan.Layout.P)
		t.pushed[rank][role] = x
	}
	return x
}

func (t *localRun) run(ctx context.Context, each func(Evaluated) error) ([]float32, error) {
	spec, s := t.plan.Rule.Spec(), t.task.Spec
	terms := protocol.Terms{Layout: t.plan.Layout, Ranks: t.plan.Ranks, Seed: s.Seed, Push: wire.F32}
	load, err := t.task.newWorkload(&plan.Worker{Terms: terms, Rule: spec}, t.buffer, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	work := client.Work{Params: t.rule.Params()}
	for u := uint64(1); u <= s.Steps; u++ {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		for phase := range spec.Phases {
			work.Update, work.Phase, work.Roles = u, phase, spec.Roles(phase, u)
			work.Step = (u-1)*uint64(len(spec.Phases)) + uint64(phase)
			if spec.Beside != "" && spec.Shadow.Moves(work.Step) {
				work.Shadow = t.rule.Point(optim.Beside)
			}
			all := make([]aggregate.Contribution[float32], t.plan.Ranks)
			for rank := range all {
				con, err := load.Contribute(ctx, &work, rank)
				if err != nil {
					return nil, err
				}
				all[rank] = contributed(con)
			}
			in, err := t.agg.Step(all)
			if err != nil {
				return nil, err
			}
			in.LR = t.plan.LR(u)
			t.rule.Phase(phase, in)
			point := optim.Train
			if phase < len(spec.Phases)-1 {
				point = optim.Perturbed
			}
			work.Prev, work.Params = work.Params, t.rule.Point(point)
		}
		if each == nil || s.Eval.Every == 0 && u < s.Steps || s.Eval.Every > 0 && u%s.Eval.Every != 0 && u < s.Steps {
			continue
		}
		params := t.rule.Point(optim.Eval)
		measures, err := t.task.Measure(params)
		if err != nil {
			return nil, err
		}
		for _, v := range measures {
			if math.IsNaN(v.Value) || math.IsInf(v.Value, 0) {
				return nil, fmt.Errorf("%w after %d updates", ErrNotFinite, u)
			}
		}
		m := Evaluated{Step: u, Measures: measures, Params: params}
		m.Loss, _ = measure.Find(measures, measure.TestLoss.Name)
		m.Accuracy, _ = measure.Find(measures, measure.Accuracy.Name)
		if err := each(m); err != nil {
			return nil, err
		}
	}
	return t.rule.Point(optim.Eval), nil
}

// contributed converts a worker's contribution into the form that package aggregate takes.
func contributed(c client.Contribution) aggregate.Contribution[float32] {
	out := aggregate.Contribution[float32]{Meta: aggregate.Meta{Rank: c.Rank, Examples: c.Examples, Loss: c.Loss}}
	out.G[optim.Grad] = c.Grad
	for role, x := range c.Extra {
		out.G[role] = x
	}
	return out
}
