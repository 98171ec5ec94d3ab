package client

import (
	"testing"

	"tributary/job/plan"
	"tributary/layout"
	"tributary/protocol"
)

// A state travels when it changes, and else only its length and checksums.
func TestStateAsBefore(t *testing.T) {
	s, r := sessionWith(&plan.Worker{Terms: protocol.Terms{Ranks: 1, Shards: 1}}), &rankState{}
	s.ranges = make([]layout.Range, 1)
	s.led.Epochs = []uint64{1}
	for step, x := range []struct{ state, payload string }{{"one", "one"}, {"one", ""}, {"one", ""}, {"two", "two"}, {"", ""}, {"two", "two"}} {
		s.ranks.pushState(r, &Contribution{Step: uint64(step), State: []byte(x.state)})
		if o := s.outs[step]; string(o.Tail) != x.payload || int(o.H.Count) != len(x.state)-len(x.payload) {
			t.Errorf("step %d: %q with the count %d", step, o.Tail, o.H.Count)
		}
	}
}
