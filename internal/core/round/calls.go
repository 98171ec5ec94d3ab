package round

import "time"

// Calls decides, on the coordinator, when the open round of a job with fragments closes. A learner calls a round to
// request that all learners send their updates for it. A round can be called while the previous one is still open.
type Calls struct {
	Patience  StragglerPolicy // Quorum 0 means half of the learners; Grace 0 derives it from their measured times
	Fragments int

	next, called uint64        // numbers of closed rounds and of called rounds
	calledAt     time.Duration // time of the latest call
	interval     time.Duration // between the last two calls; 0 if unknown
	began        time.Duration // since when the open round has been both open and called
	quorumAt     time.Duration // time at which it reached its quorum, plus 1; 0 if it has not
}

// Attendee describes a live learner's progress in the open round.
type Attendee struct {
	Arrived bool          // its update for the open round has arrived
	Needs   time.Duration // time for one inner step and one upload; 0 if it is not training yet
}

// leastGrace is the minimum extra wait for stragglers. It covers the jitter of a network and a busy machine.
const leastGrace = 100 * time.Millisecond

// Restart discards all recorded calls and makes next the open round.
func (c *Calls) Restart(next uint64) {
	*c = Calls{Patience: c.Patience, Fragments: c.Fragments, next: next, called: next}
}

// Called returns the number of rounds that learners have called so far.
func (c *Calls) Called() uint64 { return c.called }

// Cycle returns the time needed to update every fragment once at the current rate of calls, or 0 if it is unknown.
func (c *Calls) Cycle() time.Duration { return c.interval * time.Duration(c.Fragments) }

// Waited returns how long the open round has been waiting for updates, or 0 if no learner has called it yet.
func (c *Calls) Waited(now time.Duration) time.Duration {
	if c.called == c.next {
		return 0
	}
	return now - c.began
}

// Call records a learner's report that n rounds have been called, and reports whether the count increased.
func (c *Calls) Call(n uint64, now time.Duration) bool {
	if n = min(n, c.next+calledAtOnce); n <= c.called {
		return false
	}
	if c.called == c.next {
		c.began = now
	}
	if c.calledAt != 0 {
		c.interval = now - c.calledAt
	}
	c.called, c.calledAt = n, now
	return true
}

// Delay shifts the round's timers later by the given duration, so that an outage does not count against learners.
func (c *Calls) Delay(by time.Duration) {
	c.began += by
	if c.calledAt != 0 {
		c.calledAt += by
	}
	if c.quorumAt != 0 {
		c.quorumAt += by
	}
}

// calledAtOnce is the maximum number of rounds that are called but not yet closed.
const calledAtOnce = 2

// Closed records that the open round has closed, and opens the next one.
func (c *Calls) Closed(now time.Duration) {
	c.next++
	c.called, c.began, c.quorumAt = max(c.called, c.next), now, 0
}

// Quorum returns the minimum number of updates that the open round needs in order to close. It is at least 1, and is
// otherwise capped by the number of live learners.
func (c *Calls) Quorum(live []Attendee) int {
	if c.Patience.Quorum > 0 {
		return max(1, min(c.Patience.Quorum, len(live)))
	}
	training := 0
	for _, a := range live {
		if a.Needs > 0 {
			training++
		}
	}
	return max(1, (training+1)/2)
}

// ClosesAt returns the time at which the open round closes if nothing else happens. ok is false if the round has not
// been called or lacks a quorum. updates is the number of updates received, including those of learners that have left.
func (c *Calls) ClosesAt(updates int, live []Attendee, now time.Duration) (at time.Duration, ok bool) {
	if updates < c.Quorum(live) || c.called == c.next && len(live) > 0 {
		return 0, false
	}
	if c.quorumAt == 0 {
		c.quorumAt = now + 1
	}
	at = now
	for _, a := range live {
		switch {
		case a.Arrived || a.Needs == 0:
		case c.Patience.Grace > 0:
			at = max(at, c.quorumAt+c.Patience.Grace)
		case c.interval == 0 || a.Needs <= c.Cycle(): // a slower learner would be late anyway
			at = max(at, c.began+2*a.Needs+leastGrace)
		}
	}
	if c.called > c.next+1 {
		// The next call ends the grace. A quorum that came after it shows that most learners are slower
		// than the calls: without any grace, half of their updates would be lost.
		at = min(at, max(now, c.quorumAt+max(0, c.quorumAt-c.calledAt)/2))
	}
	return at, true
}
