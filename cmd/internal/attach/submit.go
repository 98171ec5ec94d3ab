package attach

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"tributary/cmd/internal/sitelink"
	"tributary/comm"
	"tributary/job"
)

// submitFederated creates a federated job for clients to join, or applies the parent's settings if the job exists.
func (p *parent) submitFederated(ctx context.Context, q *request) (reply, error) {
	described, initial, err := p.newFederatedJob(q)
	if err == nil {
		err = checkCorrects(described.Spec, q)
	}
	if err == nil && sitelink.IsServed(ctx, comm.Raw(p.Control), described.Name) {
		err = nameServed(described.Name)
	}
	if err == nil && described.Spec.Model.Init != "" {
		err = p.writeParams(initial) // p.find, below, uploads the initial parameters from shared memory.
	}
	if err != nil {
		return reply{}, err
	}
	q.Values = true
	rec, made, err := p.find(ctx, described.Spec, q)
	if err == nil && !made {
		described.Spec.Federated.Config = described.Spec.WithDefaultsOf(rec.Spec).Federated.Config
		_, err = p.adopt(ctx, rec, withStoredDefaults(described.Spec, rec, q.Job), q)
	}
	return reply{opened: &opened{Made: made}}, err
}

// withStoredDefaults returns a copy of a script's job that has the defaults of the release that stored rec. The fields
// that the script names, in the JSON named, keep their values.
func withStoredDefaults(spec *job.Spec, rec *job.Record, named json.RawMessage) *job.Spec {
	stored := cmp.Or(rec.Amendment.Described, rec.Began, rec.Spec)
	defaults := spec.Changes(spec.WithDefaultsOf(stored))
	return spec.With(slices.DeleteFunc(defaults, func(c job.Change) bool { return c.NamedIn(named) }))
}
