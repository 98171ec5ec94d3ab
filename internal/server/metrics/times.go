package metrics

import (
	"time"

	"tributary/internal/core/watch"
)

// Bounds are the upper bounds, in seconds, of the buckets of a [Times] histogram.
var Bounds = [...]float64{0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30, 100}

// Times is a cumulative histogram of durations. The zero value is empty.
type Times struct {
	N       uint64
	Seconds float64             // sum of all durations
	Within  [len(Bounds)]uint64 // by bound, the number of durations that did not exceed it
}

// Add records n observations of the duration d.
func (t *Times) Add(d time.Duration, n uint64) {
	t.N += n
	t.Seconds += d.Seconds() * float64(n)
	for i, b := range Bounds {
		if d.Seconds() <= b {
			t.Within[i] += n
		}
	}
}

// Clients counts the outcomes of the clients sampled for rounds: their update was used (Counted), came too late
// (Dropped), or was unusable (Refused).
type Clients struct{ Counted, Dropped, Refused uint64 }

func (c *Clients) add(outcome string) {
	switch outcome {
	case watch.Counted:
		c.Counted++
	case watch.TooLate:
		c.Dropped++
	case watch.Failed:
		c.Refused++
	} // other clients may still count later
}
