package worker

import (
	"testing"

	"tributary/internal/core/ledger"
)

func TestSitesKeepTheStatesOfTheFallback(t *testing.T) {
	led := &ledger.State{Cuts: []ledger.CheckpointID{{Step: 10}, {Step: 20}}}
	for fallback, want := range map[ledger.Fallback]uint64{
		{}:                                    20,
		{For: led.Newest(), Cut: led.Cuts[0]}: 10,
		{For: led.Newest()}:                   0,
	} {
		led.Fallback = fallback
		if got := oldestReturn(led, 1); got != want {
			t.Errorf("with the fallback %+v, sites keep their states from step %d, want %d", fallback, got, want)
		}
	}
}
