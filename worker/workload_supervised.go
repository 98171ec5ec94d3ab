package worker

import (
	"context"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/rng"
	"tributary/internal/client"
	"tributary/internal/research/estimate"
	"tributary/job/plan"
	"tributary/objective"
	"tributary/optim"
)

// supervisedWorkload pushes the gradients of batches that it draws from a data set.
type supervisedWorkload struct {
	gradientSource
	streams *streams
	teacher *teacher       // teacher is nil unless the job distils.
	rate    optim.Schedule // rate returns the learning rate of an update.
	// others computes the ranks that objective.ranks leaves out, which use cross-entropy. It is nil if there are none.
	others  *supervisedWorkload
	indices []int // indices are the examples of the current batch.
}

func newSupervisedWorkload(task *Task, p *plan.Worker, buffer bufferFunc) (*supervisedWorkload, error) {
	g, err := newGradientSource(task, p, buffer)
	if err != nil {
		return nil, err
	}
	g.stateLen = g.stateSize()
	c := &supervisedWorkload{gradientSource: g, streams: newStreams(task, p.Ranks)}
	if len(task.Spec.Loss.Ranks) > 0 {
		others, spec := *task, *task.Spec
		spec.Loss, others.Spec = objective.Config{}, &spec
		if c.others, err = newSupervisedWorkload(&others, p, buffer); err != nil {
			return nil, err
		}
		c.others.states = c.states
	}
	if task.Spec.Distill.Teacher != "" {
		if c.teacher, err = newTeacher(task); err != nil {
			return nil, err
		}
	}
	c.rate, err = task.Spec.NewSchedule()
	return c, err
}

// Contribute implements [workload]. It never fails.
func (c *supervisedWorkload) Contribute(ctx context.Context, work *client.Work, rank int) (client.Contribution, error) {
	c.shadow = work.Shadow
	if c.others != nil && !slices.Contains(c.task.Spec.Loss.Ranks, rank) {
		return c.others.Contribute(ctx, work, rank)
	}
	c.restoreState(rank)
	c.seedEstimate(work, rank)
	c.nextBatch(work, rank)
	con := c.newContribution(work, rank)
	for _, role := range work.Roles {
		switch role {
		case optim.FullGrad:
			con.Loss, con.Examples = c.fullGradient(work, rank, c.attach(&con, role))
			c.take(c.indices, c.now(work, rank)) // fullGradient has overwritten the batch.
		case optim.HessGrad:
			c.sampledLabelGradient(work, rank, c.attach(&con, role))
		case optim.GradKD:
			c.teacher.gradient(&c.batch, work.Params, c.attach(&con, role))
		default:
			c.differentiate(work, role, &con)
		}
	}
	c.saveState(&con)
	return con, nil
}

// nextBatch loads the rank's examples for this update. All phases of an update use the same examples.
func (c *supervisedWorkload) nextBatch(work *client.Work, rank int) {
	c.indices = c.streams.batch(c.indices[:0], rank, work.Update-1, c.task.Spec.Batch)
	c.draw(c.indices, rank, c.streams.own(rank), c.now(work, rank))
}

// seedEstimate tells the gradient estimator, if there is one, which rank and step it estimates for.
func (c *supervisedWorkload) seedEstimate(work *client.Work, rank int) {
	if c.estimate != nil {
		c.own = c.plan.Vectors(rank, work.Step).Key
		c.estimate.Step = estimate.Step{Update: work.Update, Rank: rank, Ranks: c.plan.Ranks, Rate: c.rate(work.Update)}
	}
}

// now returns the epoch, random keys and training progress that the objective sees for a rank's batch.
func (c *supervisedWorkload) now(work *client.Work, rank int) objective.Moment {
	seen := (work.Update - 1) * uint64(c.task.Spec.Batch) * uint64(c.streams.ranks)
	m := c.moment(seen/uint64(c.task.Train.N), uint64(rank%c.streams.ranks), work.Update)
	m.Stage = objective.Stage{Update: work.Update, Updates: c.task.Spec.Steps, Probe: c.plan.Rule.Probes && work.Phase == 0}
	return m
}

// fullGradient overwrites out with the gradient over the rank's whole share of the training examples. It returns their
// mean loss and their number.
func (c *supervisedWorkload) fullGradient(work *client.Work, rank int, out []float32) (loss, examples float64) {
	share, weight := c.streams.share(rank)
	part := c.work(0)
	clear(out)
	for lo := 0; lo < len(share); lo += fullPart {
		piece := share[lo:min(lo+fullPart, len(share))]
		c.take(piece, c.now(work, rank))
		l := c.grad(work.Params, part)
		f := float64(len(piece)) / float64(len(share))
		loss += f * l
		for i, g := range part {
			out[i] += float32(float32(f) * g)
		}
	}
	if c.task.Spec.Aggregate.Weighs() == "uniform" { // Otherwise the number of examples carries the weight.
		f := float32(weight)
		for i := range out {
			out[i] *= f
		}
	}
	return loss, float64(len(share))
}

// fullPart is the number of examples that a gradient over a whole data set gathers at a time.
const fullPart = 1 << 12

// sampledLabelGradient overwrites out with the gradient of the current batch, using labels drawn from the model's own
// predictions in place of the true ones.
func (c *supervisedWorkload) sampledLabelGradient(work *client.Work, rank int, out []float32) {
	k := rng.New(c.task.Spec.Seed, "labels").With(work.Update).With(uint64(rank))
	c.attack(work.Params)
	n, y := len(c.y), make([]int32, len(c.y))
	c.model.SampleLabels(work.Params, c.x, n, func(i int) float64 { return k.Float64(uint64(i)) }, y)
	c.model.Grad(work.Params, c.x, y, n, out)
}

// restoreState gives the rank's stored state to the estimator or the objective that keeps one.
func (c *supervisedWorkload) restoreState(rank int) {
	n := c.stateLen
	if n == 0 {
		return
	}
	before := c.states[rank]
	if c.estimate != nil {
		c.estimate.Kept = make([]float32, n)
		copy(c.estimate.Kept, before)
		return
	}
	m := &c.lossAdapter.memory
	if m.before = before; m.before == nil {
		m.before = make([]float32, n)
		first := float32(c.lossAdapter.loss.Memory(c.lossAdapter.loss.Hyper()))
		for i := range m.before {
			m.before[i] = first
		}
	}
	m.after = append([]float32(nil), m.before...)
}

// saveState stores the state that the step has left for the rank of con, and adds it to con.
func (c *supervisedWorkload) saveState(con *client.Contribution) {
	if c.stateLen == 0 {
		return
	}
	after := c.states[con.Rank]
	if c.estimate != nil {
		after = c.estimate.Kept
	} else if c.remembers() {
		after = c.lossAdapter.memory.after
	}
	c.states[con.Rank], con.State = after, wire.Bytes32(after)
}
