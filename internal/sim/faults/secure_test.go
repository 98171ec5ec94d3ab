package faults

import "testing"

// TestSecureSum runs the first seeds whose jobs have a secure sum.
func TestSecureSum(t *testing.T) {
	var total Counts
	for seed, left := uint64(Registered), number(t, "FAULT_SEEDS", 6); left > 0; seed++ {
		if !NewPlan(seed).Secure {
			continue
		}
		left--
		r := Run(seed, nil)
		if total.add(&r.Counts); !r.OK {
			t.Errorf("seed %d: %s\n\t%s", r.Seed, r.Fault, r.Plan)
		}
	}
	if total.Twins == 0 || total.Voids == 0 || total.WorkerCrashes == 0 {
		t.Errorf("%d checkpoints compared, %d aborted rounds, %d crashes: want some of each",
			total.Twins, total.Voids, total.WorkerCrashes)
	}
}
