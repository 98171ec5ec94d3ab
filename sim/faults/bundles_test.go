package faults

import (
	"testing"

	"tributary/job"
)

// Jobs with bundles give the results of their undisturbed runs, also with rounded means.
// FAULT_SEEDS chooses the number of runs.
func TestBundles(t *testing.T) {
	for seed, left := uint64(firstSeedWithBundles), number(t, "FAULT_SEEDS", 10); left > 0; seed++ {
		if seed > 1_000_000 {
			t.Fatal("too few plans have bundles")
		}
		if NewPlan(seed).Bundle == 0 {
			continue
		}
		left--
		p := NewPlan(seed)
		if left%2 == 0 {
			p.Push = job.BF16
		}
		if r := run(p, nil); !r.OK {
			t.Errorf("seed %d: %s\n\t%s", seed, r.Plan, r.Fault)
		}
	}
}
