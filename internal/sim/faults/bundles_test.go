package faults

import (
	"testing"

	"tributary/job"
	"tributary/optim"
)

// Jobs with bundles give the results of their undisturbed runs, also with rounded means.
// FAULT_SEEDS chooses the number of runs.
func TestBundles(t *testing.T) {
	for p := range plansWith(t, 1, number(t, "FAULT_SEEDS", 10), allFeatures, func(p *Plan) bool { return p.Bundle > 0 }) {
		if p.Seed%2 == 0 && p.Rule != optim.External { // That rule refuses rounded pushes.
			p.Push = job.BF16
			p.Rounded = false // That setting needs the encoding native.
		}
		if r := run(p, nil); !r.OK {
			t.Errorf("seed %d: %s\n\t%s", p.Seed, r.Plan, r.Fault)
		}
	}
}
