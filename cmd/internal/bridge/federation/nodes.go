package federation

import (
	"context"
	"errors"

	public "tributary/client"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/bridge/training"
	"tributary/internal/client"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/worker"
)

type nodesRequest struct {
	training.OpenRequest
	Name       string            `json:"name"`       // of the job
	Simulation simulationOptions `json:"simulation"` // Only Central applies.
}

type nodesReply struct {
	Final bool `json:"final,omitempty"` // The job has finished without this parent.
	*training.Opened
	training.Comparison
}

// runNodes creates or joins a decentralized job as "open" does, and lets the parent train the nodes that this worker
// gets. When the job has finished, it writes the mean of all nodes to shared memory.
func (p *parent) runNodes(ctx context.Context, q *nodesRequest) (r nodesReply, err error) {
	p.nodes = true
	err = p.trainNodes(ctx, q)
	if errors.Is(err, client.ErrDone) || errors.Is(err, client.ErrStopped) {
		p.Monitor.NoteEnded()
	}
	if !errors.Is(err, client.ErrDone) {
		return r, err
	}
	if !p.trained {
		if r.Comparison, err = p.session.CheckFinished(ctx, q.Name, &q.OpenRequest); err != nil {
			return r, err
		}
	}
	params, err := p.finalParams(ctx, q.Name)
	if err != nil {
		return r, err
	}
	r.Final = !p.trained
	r.Opened = &training.Opened{Total: p.spec.StepCount()}
	r.Submission = training.SubmissionText(p.submission)
	if r.Warning != "" {
		p.Conn.Warn(r.Warning)
	}
	return r, p.writeParams(params)
}

// trainNodes joins the job that q describes, and trains. It returns the error that ends the worker's session.
func (p *parent) trainNodes(ctx context.Context, q *nodesRequest) error {
	rec, initial, err := p.newFederatedJob(q.Job)
	if err != nil {
		return err
	}
	if _, err := plan.Compile(plan.WithNodeIntervals(rec, q.NamesField)); err != nil { // A cluster has limits that a simulation lacks.
		return attach.ErrUsage.Wrap(err)
	}
	if err := p.writeParams(initial); err != nil { // They may come from model.init.
		return err
	}
	q.Values = true
	w, joined, err := p.session.OpenNodes(ctx, &q.OpenRequest)
	if err != nil {
		return err
	}
	if err := p.checkJob(ctx, joined); err != nil {
		return err
	}
	evaluate := func(round uint64, params []float32) (values []measure.Value) {
		if q.Simulation.Central {
			values, _ = p.evaluateCentrally(ctx, round, params) // After an exception the parent leaves, which ends ctx.
		}
		return values
	}
	return worker.ServeNodes(ctx, (*public.Worker)(w), joined, &nodeSite{parent: p, worker: w}, evaluate, p.Logger)
}
