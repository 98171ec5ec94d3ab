package round

import (
	"slices"
	"testing"
	"time"
)

func TestCalls(t *testing.T) {
	const s, never = time.Second, -1
	here, near, far, joining := Attendee{true, s}, Attendee{false, 2 * s}, Attendee{false, time.Hour}, Attendee{}
	for name, x := range map[string]struct {
		patience StragglerPolicy
		called   uint64
		live     []Attendee
		want     time.Duration
	}{
		"not called":           {called: 1, live: []Attendee{here}, want: never},
		"all have left":        {called: 1, want: 21 * s},
		"less than half":       {called: 2, live: []Attendee{here, near, near}, want: never},
		"measured grace":       {called: 2, live: []Attendee{here, near}, want: 24*s + leastGrace},
		"after the next call":  {called: 3, live: []Attendee{here, near}, want: 21*s + s/2 + 1},
		"too slow to wait for": {called: 2, live: []Attendee{here, far}, want: 21 * s},
		"not training yet":     {called: 2, live: []Attendee{here, joining, joining}, want: 21 * s},
		"given grace":          {StragglerPolicy{Quorum: 1, Grace: s}, 2, []Attendee{here, far, far}, 22*s + 1},
		"lost learners":        {StragglerPolicy{Quorum: 3}, 2, []Attendee{here}, 21 * s},
	} {
		c := Calls{Patience: x.patience, Fragments: 4}
		c.Call(1, 10*s)
		c.Closed(11 * s)
		c.Call(x.called, 20*s)
		if at, ok := c.ClosesAt(1, x.live, 21*s); ok != (x.want != never) || ok && at != x.want {
			t.Errorf("%s: closes at %v (%v), want %v", name, at, ok, x.want)
		}
		if c.Call(3, 22*s) {
			if at, _ := c.ClosesAt(1, x.live, 22*s); at > 22*s {
				t.Errorf("%s: closes at %v, after the next call", name, at)
			}
		}
	}
}

func TestPacer(t *testing.T) {
	p := Pacer{Every: 10, Fragments: 4, Rounds: 100}
	var calls []int
	for step := 1; step <= 30; step++ {
		if p.Stepped() {
			calls = append(calls, step)
		}
		p.Opened(min(p.Called(), 4)) // round 4 stays open
	}
	if want := []int{2, 5, 7, 10, 12, 15}; !slices.Equal(calls, want) {
		t.Errorf("calls after steps %v, want %v", calls, want)
	}
	sent := map[uint64]bool{}
	state := func(t uint64) Readiness {
		if sent[t] {
			return Sent
		}
		return Trained
	}
	if got := p.Choose(state, false); !slices.Equal(got, []uint64{4, 5}) {
		t.Errorf("a fast learner sends %v, want the rounds that are called", got)
	}
	p.Uploaded(4, 1)
	for _, want := range []uint64{7, 4} { // two rounds early, then what the overdue round lacks
		if got := p.Choose(state, false); !slices.Equal(got, []uint64{want}) {
			t.Errorf("a slow learner sends %v, want %d", got, want)
		}
		sent[want] = true
	}
}
