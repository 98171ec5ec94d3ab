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

// These seeds found rare faults of rounds that lose a client.
func TestRareRoundFaults(t *testing.T) {
	for seed, what := range map[uint64]string{
		97003997: "a new coordinator lowers the quorum for a client that its predecessor has lost",
		97005117: "a client takes an acknowledgement of the aborted attempt for one of the next",

		104004429: "a round waits for a checkpoint while the coordinator still gathers its servers",

		Registered | 98001308: "a deposed coordinator refuses a client that its successor has registered",
	} {
		if r := Run(seed, nil); !r.OK {
			t.Errorf("seed %d, in which %s: %s", seed, what, r.Fault)
		}
	}
}
