package faults

import (
	"strings"
	"testing"
)

// TestPrivate checks private jobs under all faults. The audit charges every committed round, and the twin computes the
// noise of each round with the key of the timeline in which it committed.
func TestPrivate(t *testing.T) {
	repeated, spent, empty, twins := 0, 0, 0, uint64(0)
	for i := range number(t, "FAULT_SEEDS", 24) {
		p := NewPlan(Private | i%2*Registered | i)
		w, err := runPlan(p, nil)
		if err == nil && w.fault == "" && i%8 < 2 && !p.waitsByDesign() {
			err = checkNoTimers(p, nil)
		}
		if err != nil {
			t.Fatalf("seed %d: %v\n\t%s", p.Seed, err, p)
		}
		if twins += w.counts.Twins; w.fault != "" {
			t.Errorf("seed %d: %s\n\t%s", p.Seed, w.fault, p)
		}
		led := &w.auth.led
		if led.Finished && led.Spent.Charged() > p.Steps {
			repeated++
		}
		if strings.HasPrefix(led.Reason, "the privacy budget is spent") {
			spent++
		}
		for _, r := range w.audit.rounds {
			if len(r.Clients) == 0 {
				empty++
			}
		}
	}
	if repeated == 0 || spent == 0 || empty == 0 || twins == 0 {
		t.Errorf("%d jobs repeated rounds, %d ran out of budget, %d rounds were empty, %d checkpoints were compared: want some of each", repeated, spent, empty, twins)
	}
}
