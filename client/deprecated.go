package client

import (
	"context"

	"tributary/job/plan"
)

// Plan is a worker's description of a job.
//
// Deprecated: use [plan.Worker].
type Plan = plan.Worker

// NewPlan returns the worker's description of a compiled job.
//
// Deprecated: use [plan.Pipeline.Worker].
func NewPlan(p *plan.Pipeline) *Plan { return p.Worker() }

// OpenPlan makes a worker's plan from the record that the coordinator sends.
//
// Deprecated: use [plan.Open].
func OpenPlan(record []byte) (*Plan, error) { return plan.Open(record) }

// Deprecated: Use [Worker.Reference].
func (w *Worker) Beside(ctx context.Context, work *Work) ([]float32, error) {
	return w.Reference(ctx, work)
}
