package faults

import (
	"testing"

	"tributary/internal/tier"
)

func runWithHangs(t *testing.T, seeds uint64) {
	var timeouts uint64
	for i := range seeds {
		kinds := []uint64{0, 0, Learners, Registered, Shared, Embeddings}
		p := NewPlan(kinds[i%6] | (firstSeedWithPrefixes + i))
		p.Faults.Hang = 0.1
		r := run(p, nil)
		if !r.OK {
			t.Errorf("seed %d with hangs: %s", p.Seed, r.Fault)
		}
		timeouts += r.Counts.StepTimeouts
	}
	if t.Logf("%d timeouts", timeouts); timeouts == 0 {
		t.Error("no application has timed out")
	}
}

func TestApplicationsHang(t *testing.T) { runWithHangs(t, 6) }

func TestApplicationsHangInManyPlans(t *testing.T) {
	tier.Long(t)
	runWithHangs(t, 240)
}
