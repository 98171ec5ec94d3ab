package faults

import (
	"testing"
	"time"

	"tributary/internal/core/round"
	"tributary/internal/test/tier"
)

// Two of five servers never return, whether or not the latest checkpoint has its third copies. Only one is kept.
func TestTwoServersLosePower(t *testing.T) {
	fits := func(p *Plan) bool {
		return p.Exact() && p.Closing.Who != round.Decided && p.Steps >= 12*p.Phases && !p.First
	}
	var total Counts
	for p := range plansWith(t, 1, tier.Pick[uint64](8, 60, 300), featuresWith("backups"), fits) {
		p = p.withoutFaults()
		p.Servers, p.Keep, p.CutEvery = 5, 1, 4*p.Phases
		p.Moves = Moves{All: true, Replace: 2 * time.Second}
		p.Faults.ServerCrash = time.Hour // No other crash happens.
		p.third = thirdCopy{on: true, step: 2 * p.CutEvery, delay: time.Duration(p.Seed%2) * 50 * time.Millisecond, down: 100 * time.Hour}
		r := run(p, nil)
		if !r.OK {
			t.Errorf("seed %d, %v: %s", p.Seed, p, r.Fault)
		}
		total.add(&r.Counts)
	}
	if total.FellBack == 0 || total.FellBack == total.PowerCuts {
		t.Errorf("%d of %d power cuts took a job to its fallback", total.FellBack, total.PowerCuts)
	}
}
