package host

import (
	"slices"
	"testing"

	"tributary/internal/core/ledger"
)

// A server that was cut off learns of a failover and the following handover at once. If the failover has removed its
// replica, that replica lacks steps, so the new pair must not start from a copy of it.
func TestRemovedReplicaLeavesNoCopy(t *testing.T) {
	for me, want := range map[string]OutKind{primary.Node: HandOver, backup.Node: Stop} {
		s := newScene(t, me, nil)
		s.beginWithBackup()
		pair := s.led.Placement
		failover := s.led.FailoverOf(ledger.Failure{}, func(_ int, on ledger.Server) bool { return on == backup })
		missed := (&ledger.Record{State: s.led.State}).With(failover)
		missed = missed.With(missed.Sum().HandoverTo(pair, 20))
		var got []OutKind
		for _, o := range s.Recalled(missed, s.now) {
			if o.Kind == HandOver || o.Kind == Stop {
				got = append(got, o.Kind)
			}
		}
		if !slices.Equal(got, []OutKind{want}) {
			t.Errorf("%s: outputs %v, want %v", me, got, want)
		}
	}
}
