// Package wake makes the periodic timers of a process expire together.
//
// Waking an idle process costs far more than a ping or a look at a counter does, and a process has several timers for
// each of its connections.
package wake

import "time"

// Grid is the interval of the wall clock at which aligned timers expire.
const Grid = 250 * time.Millisecond

// Align returns the duration that is nearest to d and ends at a multiple of [Grid]. It returns a shorter d unchanged.
func Align(d time.Duration) time.Duration {
	if d < Grid {
		return d
	}
	phase := time.Duration(time.Now().UnixNano()) % Grid
	return (phase + d).Round(Grid) - phase
}

// After is like [time.After] with an aligned duration.
func After(d time.Duration) <-chan time.Time { return time.After(Align(d)) }

// Next returns the time until the wall clock reaches the next multiple of period. Timers with the same period then
// expire together, also on different machines.
func Next(period time.Duration) time.Duration {
	return period - time.Duration(time.Now().UnixNano())%period
}

// Last returns the latest time at which the wall clock was at a multiple of period. A state machine whose clock starts
// there can align its timers without knowing the wall clock.
func Last(period time.Duration) time.Time {
	now := time.Now()
	return now.Add(-time.Duration(now.UnixNano()) % period)
}
