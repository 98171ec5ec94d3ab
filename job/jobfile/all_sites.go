package jobfile

import "tributary/job"

// settleAllSites gives federated.all_sites its default, which depends on the fields that the user has given. A job that
// names its number of sites and invites all of them needs them all, unless it says how to do with fewer.
func settleAllSites(s *job.Spec, given func(field string) bool) {
	switch f := &s.Federated; {
	case given("federated.all_sites"):
	case given("federated.min_available_nodes") || given("closing") || !s.InvitesAllSites():
		f.AllSites = false
	case given("federated.clients"):
		f.AllSites = true
	}
}
