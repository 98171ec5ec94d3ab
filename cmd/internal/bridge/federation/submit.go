package federation

import (
	"cmp"
	"context"

	"tributary/cmd/internal/bridge/sitelink"
	"tributary/cmd/internal/bridge/training"
	"tributary/comm"
)

type submitRequest struct {
	training.Description
	Corrects bool `json:"corrects"` // The parent can apply a [correction] to its client.
}

// submitFederated creates a federated job for clients to join, or applies the parent's settings if the job exists.
func (p *parent) submitFederated(ctx context.Context, q *submitRequest) (training.Opened, error) {
	described, initial, err := p.newFederatedJob(q.Job)
	if err == nil {
		err = cmp.Or(described.Spec.OnCluster(), checkCorrects(described.Spec, q.Corrects))
	}
	if err == nil && sitelink.IsServed(ctx, comm.Raw(p.Control), described.Name) {
		err = nameServed(described.Name)
	}
	if err == nil && described.Spec.Model.Init != "" {
		err = p.writeParams(initial) // Submit, below, uploads the initial parameters from shared memory.
	}
	if err != nil {
		return training.Opened{}, err
	}
	q.Values = true
	made, err := p.session.Submit(ctx, described.Spec, &q.Description)
	return training.Opened{Made: made}, err
}
