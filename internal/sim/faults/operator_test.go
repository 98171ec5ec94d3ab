package faults

import (
	"testing"

	"tributary/internal/core/round"
)

// A move that only saves may begin after a command has returned, but it does not excuse one that is still waiting.
func TestCompletionOfRebalanceDuringAMove(t *testing.T) {
	w, err := newWorld(spread(round.Closing{}), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	led := &w.auth.led
	led.Stopped = true
	led.Moving = true
	led.StopAt = 2
	for _, c := range []struct {
		reason         string
		returned, want bool
	}{
		{saveReason, true, true},
		{saveReason, false, false},
		{"asked for 3 shards", true, false},
	} {
		led.Reason = c.reason
		if got := w.hasRebalanced(&rebalance{returned: c.returned}); got != c.want {
			t.Errorf("%+v: completed is %v", c, got)
		}
	}
}
