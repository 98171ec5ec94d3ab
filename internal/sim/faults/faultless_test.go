package faults

import (
	"testing"

	"tributary/internal/core/round"
	"tributary/job"
)

// A worker behind the broker misses the parameters that are broadcast while it sits out a round. It must get them
// without waiting for its timer when the next round asks it.
func TestMixedNetworkNeedsNoTimer(t *testing.T) {
	for ranks := 1; ranks <= 3; ranks++ {
		p := quietPlan(round.Closing{Who: round.Decided}, true)
		p.Workers, p.Ranks, p.Clients, p.Invite, p.Tickets, p.Waits = ranks, ranks, 20, 1, 0, job.Closing{}
		if err := checkNoTimers(p, nil); err != nil {
			t.Errorf("%d clients in each round: %v", ranks, err)
		}
	}
}
