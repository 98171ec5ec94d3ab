package plan

import (
	"cmp"

	"tributary/internal/core/protocol"
	"tributary/job"
)

// registration returns the settings by which the coordinator samples the job's registered clients, or zero if the job
// has none. A round never invites fewer clients than its quorum.
func registration(s *job.Spec) protocol.Registration {
	if !s.HasRegisteredClients() {
		return protocol.Registration{}
	}
	f, quorum := &s.Federated, s.Closing.Quorum
	r := protocol.Registration{MinAvailable: max(cmp.Or(f.MinAvailableNodes, f.Clients), quorum), FractionTrain: f.FractionTrain, MinTrain: max(f.MinTrainNodes, quorum),
		Invite: f.Invite, FractionEvaluate: f.FractionEvaluate, MinEvaluate: f.MinEvaluateNodes}
	r.AllSites = s.NeedsAllSites()
	if s.Evaluators() == 0 {
		r.FractionEvaluate = 0
	}
	if s.HasSecureSum() {
		r.Needed = f.Clients
	} else if !s.IsPrivate() {
		r.Needed = quorum
	}
	return r
}
