package worker

import (
	"context"
	"log/slog"
	"time"

	"tributary/internal/client"
	"tributary/job"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/optim"
)

// A workload is the part of the built-in worker that depends on the kind of job. Its contributions depend only on the
// parameters, the seed, the rank, the step and the rank's stored state, so any worker can serve any rank.
// A workload is used by one goroutine.
type workload interface {
	// Prepare fetches what the ranks of work need besides the parameters, such as their stored states.
	Prepare(ctx context.Context, w *client.Worker, work *client.Work) error
	// Contribute computes the contribution of one rank to the step that work describes.
	Contribute(ctx context.Context, work *client.Work, rank int) (client.Contribution, error)
	// Evaluate returns the metrics of params, which are the parameters after the given number of updates.
	Evaluate(updates uint64, params []float32) []measure.Value
	// Pace describes how long the workload's contributions take.
	Pace() pace
}

// pace tells the training loop how to treat the duration of a workload's steps.
type pace struct {
	// slow is true if a contribution takes so long that the loop should first check that the step still wants it.
	slow bool
	// patience is the default of [Options.Patience].
	patience time.Duration
}

// bufferFunc returns the vector into which a rank's contribution for a role is computed.
type bufferFunc = func(rank int, role optim.Role) []float32

// newWorkload returns the workload for the kind of the task's job.
func (t *Task) newWorkload(p *plan.Worker, buffer bufferFunc, log *slog.Logger) (workload, error) {
	switch t.Spec.Kind() {
	case job.KindFederated:
		return newFederatedWorkload(t, p, buffer, log)
	case job.KindDecentralized:
		return newNodesWorkload(t, p)
	case job.KindSearch:
		return newTrialWorkload(t, buffer, log)
	case job.KindRollout:
		return newRolloutWorkload(t, p, buffer)
	}
	return newSupervisedWorkload(t, p, buffer)
}
