package faults

import "testing"

// TestRegistered checks that jobs with registered clients end under all faults with the model that their decisions imply.
func TestRegistered(t *testing.T) {
	var total Counts
	for i := range number(t, "FAULT_SEEDS", 12) {
		r := Run(Registered|i, nil)
		if total.add(&r.Counts); !r.OK {
			t.Errorf("seed %d: %s\n\t%s", r.Seed, r.Fault, r.Plan)
		}
	}
	if total.Steered == 0 || total.Removed == 0 {
		t.Errorf("%d steered rounds, %d removed sites: want some of each", total.Steered, total.Removed)
	}
	if total.Twins == 0 || total.Evaluated == 0 || total.Voids == 0 || total.WorkerCrashes == 0 {
		t.Errorf("%d checkpoints compared, %d evaluations, %d aborted rounds, %d crashes: want some of each", total.Twins, total.Evaluated, total.Voids, total.WorkerCrashes)
	}
}
