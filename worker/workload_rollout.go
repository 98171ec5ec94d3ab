package worker

import (
	"context"

	"tributary/comm/wire"
	"tributary/internal/client"
	"tributary/job/plan"
	"tributary/world"
)

// rolloutWorkload trains a policy. Each rank samples a rollout from the environment and pushes the gradients of its
// batches over several steps. The rollout is the rank's state, so another worker can continue it.
type rolloutWorkload struct{ gradientSource }

func newRolloutWorkload(task *Task, p *plan.Worker, buffer bufferFunc) (*rolloutWorkload, error) {
	g, err := newGradientSource(task, p, buffer)
	if err != nil {
		return nil, err
	}
	g.stateLen = g.rollouts().StateLen()
	return &rolloutWorkload{g}, nil
}

// Contribute implements [workload]. It fails if the environment cannot be sampled.
func (c *rolloutWorkload) Contribute(_ context.Context, work *client.Work, rank int) (client.Contribution, error) {
	c.shadow = work.Shadow
	c.nextBatch(work, rank)
	con := c.newContribution(work, rank)
	for _, role := range work.Roles {
		c.differentiate(work, role, &con)
	}
	if c.stateLen > 0 {
		con.State = wire.Bytes32(c.states[rank])
	}
	return con, c.Err()
}

// nextBatch loads the rank's batch for this update. It first samples a new rollout if the last one is used up.
func (c *rolloutWorkload) nextBatch(work *client.Work, rank int) {
	r, s := c.rollouts(), c.task.Spec
	lasts := uint64(s.World.Epochs * r.Spec().Units / s.Batch) // The number of updates that use one rollout.
	number, reuse := (work.Update-1)/lasts, (work.Update-1)%lasts
	c.states[rank] = r.advance(c.states[rank], work.Params, c.shadow, world.Moment{Rank: rank, Number: number, Version: work.Version})
	at := c.moment(number, uint64(rank), work.Update)
	at.Reuse, at.Last, at.Progress = int(reuse), reuse == lasts-1, float64(number*lasts)/float64(s.Steps)
	c.sample(c.states[rank], rank, s.Batch, at)
}
