package faults

import (
	"testing"

	"tributary/internal/test/tier"
)

// Jobs whose pushes change the weight decay and the momentum give the results of their undisturbed runs, or the results
// that follow from their decisions. FAULT_SEEDS chooses the number of runs of each kind.
func TestOverrides(t *testing.T) {
	runs := tier.Pick[uint64](1, 5, 50)
	for kind, is := range map[string]func(*Plan) bool{
		"exact":           (*Plan).Exact,
		"with a twin":     (*Plan).Twin,
		"with replicas":   func(p *Plan) bool { return p.Exact() && p.hasBackups() },
		"in bundles":      func(p *Plan) bool { return p.Exact() && p.Bundle > 0 },
		"with two phases": func(p *Plan) bool { return p.Exact() && p.Phases > 1 },
	} {
		for seed, left := uint64(Overrides), number(t, "FAULT_SEEDS", runs); left > 0; seed++ {
			p := NewPlan(seed)
			if !is(&p) || !p.takesOverrides() {
				continue
			}
			left--
			if r := Run(seed, nil); !r.OK {
				t.Errorf("%s, seed %d: %s\n\t%s", kind, seed, r.Plan, r.Fault)
			}
		}
	}
}

// takesOverrides reports whether the plan draws overrides for a rule that accepts them.
func (p *Plan) takesOverrides() bool {
	return p.Overrides && (p.Rule == "sgd" || p.Rule == "adamw" || p.Rule == "sam")
}
