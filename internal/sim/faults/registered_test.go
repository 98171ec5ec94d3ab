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
	if total.Twins == 0 || total.Evaluated == 0 || total.Voids == 0 || total.WorkerCrashes == 0 {
		t.Errorf("%d checkpoints compared, %d evaluations, %d aborted rounds, %d crashes: want some of each", total.Twins, total.Evaluated, total.Voids, total.WorkerCrashes)
	}
}

// TestStudies runs the first seeds whose steering process ends the job, whose sites fail, and whose operator removes a site.
func TestStudies(t *testing.T) {
	var total Counts
	for _, has := range []func(Study) bool{func(s Study) bool { return s.StopAt > 0 }, func(s Study) bool { return s.Fails > 0 }, func(s Study) bool { return s.Removes }} {
		for seed, left := uint64(Registered), 3; left > 0; seed++ {
			if !has(NewPlan(seed).Study) {
				continue
			}
			left--
			r := Run(seed, nil)
			if total.add(&r.Counts); !r.OK {
				t.Errorf("seed %d: %s\n\t%s", r.Seed, r.Fault, r.Plan)
			}
		}
	}
	if total.Steered == 0 || total.Removed == 0 {
		t.Errorf("%d steered rounds, %d removed sites: want some of each", total.Steered, total.Removed)
	}
}

// TestAllSites runs the first seeds whose job needs all sites, and goes on until a failing site has halted one.
func TestAllSites(t *testing.T) {
	var total Counts
	for seed, left := uint64(Registered), int(number(t, "FAULT_SEEDS", 6)); left > 0 || total.SiteHalts == 0; seed++ {
		if !NewPlan(seed).AllSites {
			continue
		}
		if left--; left < -50 {
			t.Fatal("no site has halted a job")
		}
		r := Run(seed, nil)
		if total.add(&r.Counts); !r.OK {
			t.Errorf("seed %d: %s\n\t%s", r.Seed, r.Fault, r.Plan)
		}
	}
}

// TestLapses runs the first seeds whose sites fail or are silent for a while, with and without a secure sum.
func TestLapses(t *testing.T) {
	for _, secure := range []bool{false, true} {
		var total Counts
		for seed, left := uint64(Registered), number(t, "FAULT_SEEDS", 5); left > 0; seed++ {
			if p := NewPlan(seed); !p.Study.Lapses || !p.repeatsFailedRounds() || p.Secure != secure ||
				!secure && p.Waits.Quorum < p.Workers { // Other sites would take the place of one that fails.
				continue
			}
			left--
			r := Run(seed, nil)
			if total.add(&r.Counts); !r.OK {
				t.Errorf("seed %d: %s\n\t%s", r.Seed, r.Fault, r.Plan)
			}
		}
		if total.Retrained == 0 {
			t.Errorf("secure %v: no site has tried again", secure)
		}
	}
}
