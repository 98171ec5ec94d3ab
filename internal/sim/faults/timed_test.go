package faults

import (
	"testing"
	"time"

	"tributary/internal/core/round"
	"tributary/internal/test/tier"
)

// Timed checkpoints are recorded in runs with each of the features that they could disturb.
func TestTimedCheckpoints(t *testing.T) {
	tier.Long(t)
	timed := func(p *Plan) bool {
		return p.timed != timedCheckpoints{} && p.timed.after < time.Second && p.Clients == 0 && p.DiLoCo.Fragments == 0 &&
			p.Stride == 0 && p.Closing.Who != round.Each
	}
	with := map[string]bool{}
	var total Counts
	for p := range plansWith(t, 1, tier.Pick[uint64](0, 150, 600), allFeatures, timed) {
		p.CutEvery *= 1 + p.Seed%4 // This leaves room for timed ones.
		r := run(p, nil)
		if !r.OK {
			t.Errorf("seed %d, %v: %s", p.Seed, p, r.Fault)
		}
		c := r.Counts
		total.add(&c)
		for name, has := range map[string]bool{"failovers": c.Failovers > 0, "staleness": p.Staleness > 0, "tables": c.RowsSaved > 0,
			"stops": c.Resumed > 0, "new coordinators": c.Leads > 0, "extra ones": c.ExtraCuts > 0} {
			with[name] = with[name] || has && c.TimedCuts > 0
		}
	}
	t.Logf("%d timed checkpoints, of which %d are extra ones", total.TimedCuts, total.ExtraCuts)
	for name, seen := range with {
		if !seen {
			t.Errorf("no run with %s has recorded a timed checkpoint", name)
		}
	}
}
