package faults

import "testing"

// TestStoreGoesBack runs schedules in which a backup replaces the store. FAULT_BACKUPS says how many.
func TestStoreGoesBack(t *testing.T) {
	var sum Counts
	for seed, n := uint64(1), number(t, "FAULT_BACKUPS", 8); n > 0; seed++ {
		if NewPlan(seed).Faults.Backup == 0 {
			continue
		}
		n--
		r := Run(seed, nil)
		if sum.add(&r.Counts); !r.OK {
			t.Errorf("seed %d: %s\n\t%s\n\treplay: %s", r.Seed, r.Plan, r.Fault, r.Replay)
		}
	}
	if sum.WentBack == 0 || sum.Restored != sum.WentBack {
		t.Errorf("%d stores went back, and %d jobs were restored", sum.WentBack, sum.Restored)
	}
	t.Logf("%d stores went back", sum.WentBack)
}
