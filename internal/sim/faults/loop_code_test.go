package faults

import (
	"testing"

	"tributary/internal/core/round"
	"tributary/internal/test/tier"
)

// Jobs that count updates by tensor, and whose pushes carry bounds, give the results of their undisturbed runs.
// FAULT_SEEDS chooses the number of runs of each kind.
func TestLoopCode(t *testing.T) {
	runs := tier.Pick[uint64](1, 5, 50)
	for kind, is := range map[string]func(*Plan) bool{
		"with previews": func(p *Plan) bool { return p.Clipped > 0 },
		"with replicas": (*Plan).hasBackups,
		"in bundles":    func(p *Plan) bool { return p.Bundle > 0 },
		"with commands": func(p *Plan) bool { return p.Operator.Commands > 0 },
		"by decision":   func(p *Plan) bool { return p.Closing.Who == round.Decided },
	} {
		for seed, left := uint64(Overrides|LoopCode), number(t, "FAULT_SEEDS", runs); left > 0; seed++ {
			p := NewPlan(seed)
			if !p.LoopCode || !p.Exact() || p.Rule != "adamw" || !is(&p) {
				continue
			}
			left--
			if r := Run(seed, nil); !r.OK {
				t.Errorf("%s, seed %d: %s\n\t%s", kind, seed, r.Plan, r.Fault)
			}
		}
	}
}
