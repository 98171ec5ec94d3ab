package coord

import (
	"fmt"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

// This file has the rules of a job with [protocol.Registration.AllSites].

// awaitsAll reports whether the next round is the job's first, and opens only when all sites are connected.
func (x *clients) awaitsAll() bool {
	return x.cfg.Registration.AllSites && x.led.Next == 0 && x.led.Round == nil && x.led.Study.TookPart == 0
}

// needed returns the number of connected clients without which no round opens.
func (x *clients) needed() int {
	if x.awaitsAll() {
		return x.cfg.Clients
	}
	return x.cfg.Registration.MinAvailable
}

// describeStart says which sites have come for the first round, and how it can open without the others.
func (x *clients) describeStart() string {
	var names []string
	for number, name := range x.led.Clients {
		if x.connected(number) != nil {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("Connected: %s. To start without the others, stop the job and resume it with --set federated.min_available_nodes=%d. ",
		watch.List(names), len(names))
}

// withoutUpdate returns the registered sites that the job needs, and of which no round has counted an update. A steering
// process may leave sites out on purpose.
func (x *clients) withoutUpdate() (names []string) {
	for number, name := range x.led.Clients {
		if x.cfg.Registration.AllSites && !x.cfg.Steered && name != "" && !x.led.Study.HasContributed(number) {
			names = append(names, name)
		}
	}
	return names
}

// haltForFailingSite returns the halt that replaces the Close decision d if a site has failed too often, or nil.
func (rs *roundState) haltForFailingSite(d *ledger.Decision) *ledger.Decision {
	for rank, number := range rs.led.Round.Clients {
		name := rs.led.ClientName(number)
		if !rs.cfg.Registration.AllSites || name == "" || !d.ListsFailure(rank) || rs.led.Study.Failing[number]+1 < round.MaxSiteFailures {
			continue
		}
		return &ledger.Decision{Kind: ledger.Halt, Step: d.Step, Failed: d.Failed, Rejected: d.Rejected, Reason: fmt.Sprintf(
			"site %s has failed in %d rounds in a row (%s): read the log there, or take it out with tributary remove %s %[1]s; "+
				"then resume the job and restart the sites", name, round.MaxSiteFailures, rs.failure(d, rank), rs.cfg.Job)}
	}
	return nil
}
