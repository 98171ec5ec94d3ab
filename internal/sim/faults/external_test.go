package faults

import (
	"testing"

	"tributary/internal/core/round"
	"tributary/internal/test/tier"
	"tributary/optim"
)

// Jobs whose workers compute the update keep the optimizer's state, which travels in pieces, through all faults.
// FAULT_FROM and FAULT_SEEDS choose the first seed, and the number of runs of each kind.
func TestExternal(t *testing.T) {
	runs := tier.Pick[uint64](1, 10, 100)
	var total Counts
	for kind, is := range map[string]func(*Plan) bool{
		"streaming":       func(p *Plan) bool { return p.Closing == round.Closing{} && p.Faults.WorkerCrash > 0 },
		"not recomputing": func(p *Plan) bool { return !p.Recompute },
		"with replicas":   (*Plan).hasBackups,
		"in bundles":      func(p *Plan) bool { return p.Bundle > 0 },
		"with commands":   func(p *Plan) bool { return p.Operator.Commands > 0 },
	} {
		for seed, left := External+number(t, "FAULT_FROM", 0), number(t, "FAULT_SEEDS", runs); left > 0; seed++ {
			if p := NewPlan(seed); p.Rule != optim.External || !is(&p) {
				continue
			}
			left--
			r := Run(seed, nil)
			if total.add(&r.Counts); !r.OK {
				t.Errorf("%s, seed %d: %s\n\t%s\n\treplay: %s", kind, seed, r.Plan, r.Fault, r.Replay)
			}
		}
	}
	for seed := uint64(External); total.OptimizersLoaded == 0 && seed < External+300; seed++ { // Few runs may lack a takeover.
		if p := NewPlan(seed); p.Rule == optim.External && p.Faults.WorkerCrash > 0 {
			r := Run(seed, nil)
			if total.add(&r.Counts); !r.OK {
				t.Errorf("seed %d: %s\n\t%s\n\treplay: %s", seed, r.Plan, r.Fault, r.Replay)
			}
		}
	}
	t.Logf("%d pieces, %d optimizers loaded, %d timelines", total.StatePieces, total.OptimizersLoaded, total.Timelines)
	if total.StatePieces == 0 || total.OptimizersLoaded == 0 {
		t.Error("no piece was sent, or no worker has loaded an optimizer")
	}
}

// Workers supply right and wrong copies of rank 0's result and of other ranks' shares, and only the right ones count.
// FAULT_FROM and FAULT_SEEDS choose the first seed, and the least number of runs.
func TestClaims(t *testing.T) {
	var total Counts
	lacking := func() bool { return total.WrongCopies == 0 || total.Matched == 0 || total.ValuesAsked == 0 }
	runs, least := uint64(0), number(t, "FAULT_SEEDS", tier.Pick[uint64](2, 40, 400))
	for seed := External + number(t, "FAULT_FROM", 0); runs < least || lacking() && runs < least+50; seed++ {
		if p := NewPlan(seed); !p.hasClaims() {
			continue
		}
		runs++
		r := Run(seed, nil)
		if total.add(&r.Counts); !r.OK {
			t.Errorf("seed %d: %s\n\t%s\n\treplay: %s", seed, r.Plan, r.Fault, r.Replay)
		}
	}
	t.Logf("%d runs, %d wrong copies, %d chunks matched, %d asked for", runs, total.WrongCopies, total.Matched, total.ValuesAsked)
	if lacking() {
		t.Error("no copy was wrong, no chunk was matched, or none was asked for")
	}
}

// hasClaims reports whether several workers push claims in the plan.
func (p *Plan) hasClaims() bool {
	return p.Rule == optim.External && p.Recompute && p.Ranks > 1 && p.Workers > 1
}
