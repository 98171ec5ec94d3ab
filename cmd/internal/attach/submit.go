package attach

import "context"

// submitFederated creates a job with registered clients, or gives an existing one the settings that may change.
func (p *parent) submitFederated(ctx context.Context, q *request) (reply, error) {
	described, initial, err := p.newFederatedJob(q)
	if err == nil && described.Spec.Model.Init != "" {
		err = p.writeParams(initial) // They are uploaded from the parent's memory.
	}
	if err != nil {
		return reply{}, err
	}
	q.Values = true
	rec, made, err := p.find(ctx, described.Spec, q)
	if err == nil && !made {
		described.Spec.Federated.Config = described.Spec.WithDefaultsOf(rec.Spec).Federated.Config
		_, err = p.adopt(ctx, rec, described.Spec, q.Job)
	}
	return reply{opened: &opened{Made: made}}, err
}
