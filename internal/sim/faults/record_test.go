package faults

import "testing"

// Every plan is a job that users could submit, and has the commit mode that the plan names.
func TestRecords(t *testing.T) {
	for seed := range uint64(2000) {
		for _, p := range []Plan{NewPlan(seed), NewPlan(seed).Calm()} {
			w := &world{plan: p}
			if err := w.compile(); err != nil {
				t.Fatalf("seed %d: %v\n\t%s", seed, err, p)
			}
		}
	}
}
