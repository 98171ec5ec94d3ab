package faults

import "testing"

// TestTables runs only schedules whose jobs have tables. FAULT_FROM and FAULT_SEEDS choose others, and more.
func TestTables(t *testing.T) {
	var counts Counts
	seed := number(t, "FAULT_FROM", Embeddings|1)
	for left := number(t, "FAULT_SEEDS", 10); left > 0; seed++ {
		if p := NewPlan(seed); !p.hasTables() {
			continue
		}
		left--
		r := Run(seed, nil)
		if counts.add(&r.Counts); !r.OK {
			t.Errorf("seed %d: %s\n\t%s\n\treplay: %s", r.Seed, r.Plan, r.Fault, r.Replay)
		}
	}
	if counts.RowsRead == 0 || counts.RowsSaved == 0 {
		t.Errorf("%d rows were read and %d saved", counts.RowsRead, counts.RowsSaved)
	}
	t.Logf("up to seed %d: %+v", seed-1, counts)
}
