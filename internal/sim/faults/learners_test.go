package faults

import (
	"testing"

	"tributary/comm/wire"
)

// Jobs with fragments end under all faults, equal their replay, and have both early and late updates.
func TestLearners(t *testing.T) {
	var early, late, compared uint64
	for i := range number(t, "FAULT_SEEDS", 24) {
		p := NewPlan(Learners | i)
		w, err := newWorld(p, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		w.watch = func(_ string, h *wire.Header) {
			if h.Kind == wire.Kept && h.Timeline == w.auth.led.Timeline && h.Step > w.auth.led.Next+1 {
				early++
			}
			if h.Code == wire.ErrLate {
				late++
			}
		}
		w.begin()
		if w.run(); w.fault == "" {
			w.audit.end()
		}
		if compared += w.counts.Twins; w.fault != "" {
			t.Errorf("seed %d: %s\n\t%s", p.Seed, p, w.fault)
		}
	}
	if early == 0 || late == 0 || compared == 0 {
		t.Errorf("%d early and %d late chunks, %d checkpoints compared: want some of each", early, late, compared)
	}
}
