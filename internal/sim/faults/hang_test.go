package faults

import (
	"testing"

	"tributary/internal/test/tier"
)

func TestApplicationsHangInManyPlans(t *testing.T) {
	tier.Long(t)
	var timeouts uint64
	seeds := uint64(24)
	if tier.IsSoak() {
		seeds = 240
	}
	for i := range seeds {
		kinds := []uint64{0, 0, Learners, Registered, Shared, Embeddings}
		p := NewPlan(kinds[i%6] | i)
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

// seedWithStepTimeout returns the first seed in which an application hangs until its step times out.
func seedWithStepTimeout(t *testing.T) uint64 {
	return seedWith(t, 1, func(p *Plan) bool { return p.Faults.Hang > 0 }, func(c Counts) bool { return c.StepTimeouts > 0 })
}

func TestApplicationsHang(t *testing.T) { seedWithStepTimeout(t) }
