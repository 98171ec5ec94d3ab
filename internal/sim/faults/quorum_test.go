package faults

import "testing"

// TestFailingClients runs the first seeds in which clients fail in rounds with a quorum or with spare invitations.
func TestFailingClients(t *testing.T) {
	var total Counts
	for _, seed := range []uint64{1, Registered} {
		for left := number(t, "FAULT_SEEDS", 4); left > 0; seed++ {
			p := NewPlan(seed)
			if p.Nulls == 0 || !p.repeatsFailedRounds() && p.Invite <= 1 {
				continue
			}
			left--
			r := run(p, nil)
			if total.add(&r.Counts); !r.OK {
				t.Errorf("seed %d: %s\n\t%s", r.Seed, r.Fault, r.Plan)
			}
		}
	}
	if total.Voids == 0 {
		t.Error("no round was repeated")
	}
}
