package faults

import (
	"testing"

	"tributary/ledger"
	"tributary/round"
)

func TestOnlyAServerWithoutShardsLeavesDuringAMoveThatSaves(t *testing.T) {
	w, err := newWorld(spread(round.Closing{}), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	led := &w.auth.led
	led.Placement = ledger.Placement{}.Or([]string{"owner"})
	led.Stopped = true
	led.Moving = true
	for _, c := range []struct {
		server, reason string
		want           bool
	}{
		{"idle", saveReason, true},
		{"owner", saveReason, false},
		{"idle", "asked for 3 shards", false},
	} {
		led.Reason = c.reason
		if got := w.completionOfLeave(c.server)(); got != c.want {
			t.Errorf("%s, %s: completed is %v, want %v", c.server, c.reason, got, c.want)
		}
	}
}
