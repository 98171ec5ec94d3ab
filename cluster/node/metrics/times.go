package metrics

import (
	"time"

	"tributary/watch"
)

// Bounds are the upper bounds, in seconds, by which [Times] are counted.
var Bounds = [...]float64{0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30, 100}

// Times are how long something took, each time: a histogram. The zero value is empty.
type Times struct {
	N       uint64
	Seconds float64             // in all
	Within  [len(Bounds)]uint64 // of N, those that took no longer than each bound
}

// Add counts n times that took d each.
func (t *Times) Add(d time.Duration, n uint64) {
	t.N += n
	t.Seconds += d.Seconds() * float64(n)
	for i, b := range Bounds {
		if d.Seconds() <= b {
			t.Within[i] += n
		}
	}
}

// Clients is how many of those that rounds asked counted, came too late, and had nothing
// that could count.
type Clients struct{ Counted, Dropped, Refused uint64 }

func (c *Clients) add(outcome string) {
	switch outcome {
	case watch.Counted:
		c.Counted++
	case watch.TooLate:
		c.Dropped++
	case watch.Failed:
		c.Refused++
	} // others may count yet
}
