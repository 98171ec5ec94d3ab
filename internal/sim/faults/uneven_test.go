package faults

import (
	"testing"

	"tributary/internal/core/round"
	"tributary/internal/test/tier"
)

// Asynchronous jobs are stopped and moved many times while their workers are away. The audit allows no skipped step.
func TestAsynchronousStops(t *testing.T) {
	plans := tier.Pick(12, 12, 150)
	var uneven uint64
	for seed := number(t, "FAULT_FROM", 1); plans > 0; seed++ {
		p := NewPlan(seed)
		if p.Closing.Who != round.Each || p.Operator.Commands == 0 {
			continue
		}
		plans--
		p.Operator.Commands = 6
		r := run(p, nil)
		if !r.OK {
			t.Errorf("seed %d with 6 commands: %s", seed, r.Fault)
		}
		uneven += r.Counts.Uneven
	}
	if uneven == 0 {
		t.Error("no job was stopped in place")
	}
}

// An asynchronous job with tables is stopped in place.
func TestUnevenWithTables(t *testing.T) {
	seedWith(t, Embeddings, func(p *Plan) bool { return p.Closing.Who == round.Each && p.hasTables() && p.Operator.Commands > 0 },
		func(c Counts) bool { return c.Uneven > 0 && c.RowsSaved > 0 })
}
