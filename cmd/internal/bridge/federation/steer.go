package federation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job"
	"tributary/job/plan"
)

// hooks returns a Go function for each hook listed in names. Each function calls the user's method in the parent.
// If belowQuorum is true, configure may choose fewer clients than closing.quorum.
func (p *parent) hooks(names []string, belowQuorum bool) (h federated.Hooks) {
	if slices.Contains(names, "configure") {
		h.Configure = func(ctx context.Context, q *round.Question) (round.Choice, error) {
			result, err := p.callServer(ctx, call{Method: "configure", Round: q.Round, Clients: q.Clients}, nil)
			policy := p.spec.StragglerPolicy()
			if belowQuorum {
				policy.Quorum = 0
			}
			if bad := result.Choice.Check(p.spec.Places(), policy, p.spec.IsPrivate()); err == nil && bad != nil {
				err = attach.ErrUsage.Wrap(bad)
			}
			return result.Choice, err
		}
	}
	if slices.Contains(names, "aggregate") {
		h.Aggregate = func(ctx context.Context, round uint64, params []float32, clients []int) (bool, error) {
			result, err := p.callServer(ctx, call{Method: "aggregate", Round: round, Clients: clients}, params)
			if err != nil || !result.Replaced {
				return false, err
			}
			return true, p.readParams(params)
		}
	}
	if slices.Contains(names, "after_round") {
		h.AfterRound = func(ctx context.Context, q *round.Question, params []float32) (bool, error) {
			result, err := p.callServer(ctx, call{Method: "after_round", Round: q.Round, Question: q}, params)
			return result.Stop, err
		}
	}
	return h
}

type steerRequest struct {
	Name  string   `json:"name"`  // of the job
	Hooks []string `json:"hooks"` // the hook methods that the user has defined
}

// steer runs the user's hooks for a job with federated.steered, whose coordinator waits for their answers before and
// after rounds. When the job ends, steer writes the final parameters to shared memory.
func (p *parent) steer(ctx context.Context, q *steerRequest) (r attach.None, err error) {
	rec, err := p.awaitJob(ctx, q.Name)
	if err != nil {
		return r, err
	}
	hooks := p.hooks(q.Hooks, false)
	if err := hooks.Check(rec.Spec); err != nil {
		return r, attach.ErrUsage.Wrap(err)
	}
	if !rec.Spec.Federated.Steered {
		return r, attach.ErrUsage.Errorf(`job %q does not wait for hooks: submit it with "steered": True in federated, or stop it and run tributary resume %[1]s --set federated.steered=true`, q.Name)
	}
	pipe, err := plan.Compile(rec)
	if err == nil {
		err = p.checkJob(ctx, rec)
	}
	if err != nil {
		return r, err
	}
	steerer := admin.Steerer{NATS: comm.Raw(p.Control), Job: rec, Waiting: p.Conn.Waiting,
		Answer: func(ctx context.Context, q *round.Question) (round.Reply, error) {
			return p.answer(ctx, pipe, hooks, q)
		}}
	state, reason, err := steerer.Run(ctx)
	switch {
	case err != nil:
		return r, err
	case state == watch.Halted:
		return r, fmt.Errorf("%w: %s", client.ErrHalted, reason)
	case state == watch.Stopped:
		s, err := admin.StatusOf(ctx, steerer.NATS, rec)
		if err != nil {
			return r, err
		}
		if !s.BudgetSpent {
			return r, fmt.Errorf("%w before its last round; after tributary resume %s, run steer again", client.ErrStopped, q.Name)
		}
		p.Conn.Warn(fmt.Sprintf("job %q has ended before its last round, because its privacy budget is spent", q.Name))
	}
	params, err := p.finalParams(ctx, q.Name)
	return r, errors.Join(err, p.writeParams(params))
}

// awaitJob returns the record of a job, and waits up to Patience for the job to be submitted.
func (p *parent) awaitJob(ctx context.Context, name string) (*job.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, p.Patience)
	defer cancel()
	store, err := p.Authority(ctx)
	if err != nil {
		return nil, err
	}
	for told := false; ; told = true {
		rec, err := admin.Job(ctx, store, name)
		if !errors.Is(err, admin.ErrNoJob) && ctx.Err() == nil {
			return rec, err
		}
		if !told {
			p.Conn.Waiting(fmt.Sprintf("waiting for job %q to be submitted", name))
		}
		if !admin.Sleep(ctx, 500*time.Millisecond) {
			return nil, fmt.Errorf("no job %q was submitted within %v: submit it, or pass a longer wait=", name, p.Patience)
		}
	}
}

// answer answers the coordinator's question q with the user's hook, if any: Configure before a round, AfterRound after.
func (p *parent) answer(ctx context.Context, pipe *plan.Pipeline, hooks federated.Hooks, q *round.Question) (r round.Reply, err error) {
	switch before := q.Clients != nil; {
	case before && hooks.Configure != nil:
		r.Choice, err = hooks.Configure(ctx, q)
	case !before && hooks.AfterRound != nil:
		limited, cancel := context.WithTimeout(ctx, p.DownloadTime(pipe.Layout.P))
		defer cancel()
		model, err := p.Reader().FetchPaused(limited, pipe, q.Model)
		if errors.Is(err, wire.ErrGone) || errors.Is(err, client.ErrHalted) || errors.Is(err, context.DeadlineExceeded) {
			return r, admin.ErrOutdated // The steerer's next poll of the coordinator shows the job's new state.
		} else if err != nil {
			return r, err
		}
		r.Stop, err = hooks.AfterRound(ctx, q, model.Params)
		return r, err
	}
	return r, err
}
