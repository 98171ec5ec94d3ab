package host

import (
	"testing"

	"tributary/cluster/roster"
	"tributary/round"
)

// A server replaces the older coordinator of an asynchronous job, and offers it no memory until then.
func TestOlderCoordinator(t *testing.T) {
	for _, closing := range []round.Closing{{}, {Who: round.Each}} {
		s := newScene(t, "a", map[string]roster.Files{"old": nil})
		s.cfg.Coordinator, s.cfg.Closing = "old", closing
		s.Offer(1e9)
		s.pass(firstPatience - tick)
		beat := s.took(ToServers)[1]
		ours, _ := roster.Decode(&beat.H, beat.Tail)
		beat.H.Hi = 0 // Older releases skip this field.
		theirs, _ := roster.Decode(&beat.H, beat.Tail)
		if apart := closing.Who == round.Each; s.leads != apart || ours.Memory != 1e9 || (theirs.Memory == 1) != apart {
			t.Errorf("%v: it leads: %t; it offers %d bytes, and %d to older releases", closing, s.leads, ours.Memory, theirs.Memory)
		}
	}
}
