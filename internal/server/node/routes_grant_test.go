package node

import (
	"testing"

	"tributary/comm/direct"
	"tributary/internal/core/privacy"
	"tributary/internal/core/protocol"
)

func TestSitesAndPrivateJobsKeepTLS(t *testing.T) {
	var plain, sites, private protocol.Plan
	sites.Registration.MinAvailable = 1
	private.Privacy = new(privacy.Plan)
	for _, plan := range []*protocol.Plan{&plain, &sites, &private} {
		var got direct.AccessRequest
		r := &jobRun{node: &Node{}, rec: &protocol.Job{}, pipe: plan}
		r.node.opts.Grant = func(request direct.AccessRequest) string { got = request; return "" }
		if r.grant(direct.AccessRequest{}); got.Plain != (plan == &plain) {
			t.Errorf("registered clients %v, privacy %v: %+v", plan.HasRegisteredClients(), plan.Privacy != nil, got)
		}
	}
}
