package faults

import (
	"testing"

	"tributary/internal/test/tier"
	"tributary/job"
)

func (p *Plan) hasPreviews() bool { return p.Clipped > 0 && !p.Near }

// FAULT_SEEDS chooses the number of runs of each kind.
func TestPreviews(t *testing.T) {
	runs := number(t, "FAULT_SEEDS", uint64(tier.Pick(1, 3, 100)))
	var sum Counts
	from := uint64(1)
	for _, is := range []func(*Plan) bool{
		func(p *Plan) bool { return p.Broadcast },
		func(p *Plan) bool { return !p.Broadcast },
		func(p *Plan) bool { return p.Bundle > 0 },
		func(p *Plan) bool { return p.Pull != job.F32 },
		func(p *Plan) bool { return p.Followers.Count > 0 },
		(*Plan).hasBackups,
	} {
		for p := range plansWith(t, from, runs, allFeatures, func(p *Plan) bool { return p.hasPreviews() && is(p) }) {
			r := run(p, nil)
			if !r.OK {
				t.Errorf("seed %d: %s\n\t%s", p.Seed, r.Plan, r.Fault)
			}
			sum.add(&r.Counts)
			from = p.Seed + 1
		}
	}
	if sum.Confirmations == 0 {
		t.Error("no preview was confirmed")
	}
}
