package pieces

import (
	"slices"
	"testing"
	"time"
)

// windowRig keeps a window full on a link that carries one piece after the other.
type windowRig struct {
	AdaptiveWindow
	now, free time.Duration
	arrivals  []time.Duration // of the calls in flight
}

// move carries n pieces, and returns the share of the link's rate that they get.
func (r *windowRig) move(n int, piece, roundTrip time.Duration) float64 {
	began := r.now
	r.greeted = true
	for range n {
		for len(r.waiting) < 8 {
			r.Add(&Call{Bytes: 2 * Len})
		}
		for r.Next(r.now) != nil {
			r.free = max(r.free, r.now) + piece
			r.arrivals = append(r.arrivals, r.free+roundTrip)
		}
		r.now = max(r.now, r.arrivals[0])
		r.arrivals = r.arrivals[1:]
		r.Answered(r.flying[0], 2*Len, r.now)
		r.Remove(r.flying[0])
	}
	return float64(n) * float64(piece) / float64(r.now-began)
}

func TestWindowFollowsAChangingLink(t *testing.T) {
	const ms = time.Millisecond
	var r windowRig
	for _, link := range []struct{ piece, roundTrip time.Duration }{
		{4 * ms, ms}, {4 * ms, 200 * ms}, {4000 * ms, 200 * ms}, {40 * ms, 20 * ms}, {100 * ms, 20 * ms}, {4 * ms, 100 * ms},
	} {
		r.move(200, link.piece, link.roundTrip)
		share := r.move(1000, link.piece, link.roundTrip)
		if queue := r.free - r.now; share < 0.5 || queue > 250*ms || r.Limit() > MaxInFlight {
			t.Errorf("%v: %.2f of the rate, a queue of %v, and a limit of %d", link, share, queue, r.Limit())
		}
	}
}

func TestProbeShowsOnlyEarlierCallsToItsPeerAsLost(t *testing.T) {
	var w AdaptiveWindow
	send := func(peer string) *Call {
		w.Add(&Call{Peer: peer, Patience: time.Minute})
		return w.Next(0)
	}
	first, _, second := send("a"), send("b"), send("a")
	var probe *Probe
	for probe == nil {
		probe, _ = w.Tick(first, Signs{})
	}
	send("a")
	if lost := w.Lost(probe); !slices.Equal(lost, []*Call{first, second}) {
		t.Errorf("%d calls count as lost, want the first two to a", len(lost))
	}
}

func TestSilenceThatEndsATransfer(t *testing.T) {
	const patience, slowest = 7 * time.Second, 131250 * time.Millisecond
	for name, c := range map[string]struct {
		answered []int // the lengths of earlier pieces, each of which took 3 s
		signs    Signs
		want     time.Duration
	}{
		"no answer yet":              {nil, Signs{Monitored: true, Beating: true}, patience},
		"an unknown rate":            {[]int{0, 100}, Signs{}, slowest},
		"a known rate":               {[]int{0, 2 * Len}, Signs{}, 12 * time.Second},
		"heartbeats":                 {[]int{0, 2 * Len}, Signs{Monitored: true, Beating: true}, slowest},
		"heartbeats that have ended": {[]int{0}, Signs{Monitored: true}, patience},
		"the bytes of others":        {nil, Signs{Received: 1 << 20}, 16*TickEvery + patience},
	} {
		var w AdaptiveWindow
		call := &Call{Bytes: 2 * Len, Patience: patience}
		w.Add(call)
		for _, bytes := range c.answered {
			w.Answered(w.Next(0), bytes, 3*time.Second)
			w.Repeat(call)
		}
		w.Next(0)
		var waited time.Duration
		for silent := false; !silent && waited < time.Hour; waited += TickEvery {
			_, silent = w.Tick(call, c.signs)
		}
		if waited != c.want {
			t.Errorf("%s: the link counts as silent after %v, want %v", name, waited, c.want)
		}
	}
}
