package faults

import (
	"testing"

	"tributary/internal/core/round"
)

// Windows for whole servers change no result and block no step. FAULT_SEEDS chooses the number of runs.
func TestServerWindows(t *testing.T) {
	for seed, left := uint64(1), number(t, "FAULT_SEEDS", 5); left > 0; seed++ {
		if p := NewPlan(seed); !p.onLAN || p.Closing.Who != round.Everybody || p.Closing.Atomic() || p.Shards < 2 {
			continue
		}
		left--
		if r := Run(seed, nil); !r.OK {
			t.Errorf("seed %d: %s\n\t%s", seed, r.Plan, r.Fault)
		}
	}
}
