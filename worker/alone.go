package worker

import (
	"context"
	"errors"
	"fmt"
	"math"

	"tributary/aggregate"
	"tributary/client"
	"tributary/comm/wire"
	"tributary/job/plan"
	"tributary/layout"
	"tributary/measure"
	"tributary/optim"
	"tributary/protocol"
)

// ErrNotFinite: the parameters left the finite numbers.
var ErrNotFinite = errors.New("the loss is not finite")

// Evaluated is how a model did after so many updates.
type Evaluated struct {
	Step           uint64
	Loss, Accuracy float64 // on the test part
	// Measures are all that the job reports, in the order of [job.Spec.Measures]: by the
	// first models are judged.
	Measures []measure.Value
	Params   []float32 // that were evaluated
}

// Alone trains the task's synchronous job in this goroutine, without a cluster, whose bits
// it has, and returns its final parameters, at the point that the rule wants evaluated. each,
// unless it is nil, hears of every evaluation (eval.every) and may end the run with an error.
func (t *Task) Alone(ctx context.Context, each func(Evaluated) error) ([]float32, error) {
	s := t.Spec
	switch {
	case s.IsFederated() || s.IsDecentralized():
		return nil, fmt.Errorf("job %q has rounds: want package sim/federated", s.Name)
	case s.IsSearch():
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
	first, err := t.First(p.Layout)
	if err == nil && s.Model.Init != "" {
		first, err = FirstParams(s, p.Layout)
	}
	if err != nil {
		return nil, err
	}
	return newTrial(t, p, first).run(ctx, each)
}

// trial is a job without a cluster. It is used by one goroutine.
type trial struct {
	task   *Task
	plan   *plan.Pipeline
	pushed []map[optim.Role][]float32 // of each rank
	rule   *optim.Runner[float32]
	agg    *aggregate.Runner[float32]
}

// newTrial begins with the given parameters or, if there are none, those of the seed.
func newTrial(task *Task, p *plan.Pipeline, params []float32) *trial {
	if params == nil {
		params = make([]float32, p.Layout.P)
		p.Layout.InitParams(task.Spec.Seed, layout.Range{Hi: p.Layout.P}, params)
	}
	t := &trial{task: task, plan: p, pushed: make([]map[optim.Role][]float32, p.Ranks),
		rule: optim.NewRunner(p.Rule, p.Layout, params, optim.RunnerOptions{Seed: task.Spec.Seed}),
		agg:  aggregate.NewRunner(p.Agg, p.Layout, aggregate.RunnerOptions{Ranks: p.Ranks, Seed: task.Spec.Seed})}
	for i := range t.pushed {
		t.pushed[i] = map[optim.Role][]float32{}
	}
	return t
}

// buffer is the memory that a rank's contributions are computed into.
func (t *trial) buffer(rank int, role optim.Role) []float32 {
	x := t.pushed[rank][role]
	if x == nil {
		x = make([]float32, t.plan.Layout.P)
		t.pushed[rank][role] = x
	}
	return x
}

func (t *trial) run(ctx context.Context, each func(Evaluated) error) ([]float32, error) {
	spec, s := t.plan.Rule.Spec(), t.task.Spec
	calc, err := newCalculator(t.task, &plan.Worker{Terms: protocol.Terms{Layout: t.plan.Layout, Ranks: t.plan.Ranks, Seed: s.Seed, Push: wire.F32}, Rule: spec}, t.buffer)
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
				all[rank] = contributed(calc.contribution(&work, rank))
			}
			if err := calc.failure(); err != nil {
				return nil, err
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

// contributed is what a rank computed, as the aggregation takes it.
func contributed(c client.Contribution) aggregate.Contribution[float32] {
	out := aggregate.Contribution[float32]{Meta: aggregate.Meta{Rank: c.Rank, Examples: c.Examples, Loss: c.Loss}}
	out.G[optim.Grad] = c.Grad
	for role, x := range c.Extra {
		out.G[role] = x
	}
	return out
}
