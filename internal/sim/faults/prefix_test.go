package faults

import (
	"testing"

	"tributary/internal/core/round"
)

// Jobs whose workers send prefixes give the results of their undisturbed twins. FAULT_SEEDS chooses the number of runs.
func TestPrefixes(t *testing.T) {
	for seed, left := uint64(1), number(t, "FAULT_SEEDS", 10); left > 0; seed++ {
		p := NewPlan(seed)
		if !p.Prefixes || p.Closing.Who != round.Everybody {
			continue
		}
		w, err := runPlan(p, nil)
		if err != nil {
			t.Fatalf("seed %d: %s\n\t%v", seed, p, err)
		}
		if w.fault != "" {
			t.Errorf("seed %d: %s\n\t%s", seed, p, w.fault)
		}
		if w.prefixes > 0 {
			left--
		}
		if seed > 100_000 {
			t.Fatal("workers send no prefixes")
		}
	}
}
