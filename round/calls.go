package round

import "time"

// Calls is the coordinator's clock for a job with fragments: which rounds learners have called, and
// when the open one closes. A round can be called while the one before it is open.
type Calls struct {
	Patience  Patience // Quorum 0: half of the learners; Grace 0: from their measured times
	Fragments int

	next, called uint64        // rounds that have closed, and that were called
	calledAt     time.Duration // the newest one
	interval     time.Duration // between the last two calls; 0: not known
	began        time.Duration // since when the open round has been both open and called
	quorumAt     time.Duration // when it reached its quorum, + 1; 0: it has not
}

// Attendee is a live learner.
type Attendee struct {
	Arrived bool          // its update for the open round has
	Needs   time.Duration // for an inner step and an upload; 0: it does not train yet
}

// leastGrace covers the jitter of a network and a busy machine.
const leastGrace = 100 * time.Millisecond

// Restart forgets all calls; next is the open round.
func (c *Calls) Restart(next uint64) {
	*c = Calls{Patience: c.Patience, Fragments: c.Fragments, next: next, called: next}
}

// Called is the number of rounds that were called.
func (c *Calls) Called() uint64 { return c.called }

// Cycle is the time of a pass over all fragments at the present pace; 0 if it is not known.
func (c *Calls) Cycle() time.Duration { return c.interval * time.Duration(c.Fragments) }

// Waited is the time for which the open round has been called.
func (c *Calls) Waited(now time.Duration) time.Duration {
	if c.called == c.next {
		return 0
	}
	return now - c.began
}

// Call takes a learner's word that n rounds are called, and reports whether that is new.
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

// Delay moves the times by a while in which no learner could be heard.
func (c *Calls) Delay(by time.Duration) {
	c.began += by
	if c.calledAt != 0 {
		c.calledAt += by
	}
	if c.quorumAt != 0 {
		c.quorumAt += by
	}
}

// calledAtOnce is the number of rounds that may be called and not closed.
const calledAtOnce = 2

// Closed opens the next round.
func (c *Calls) Closed(now time.Duration) {
	c.next++
	c.called, c.began, c.quorumAt = max(c.called, c.next), now, 0
}

// Quorum is the number of updates without which the open round stays open. It never counts on
// lost learners.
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

// ClosesAt is the time at which the open round closes if nothing else happens; ok is false if it
// lacks its call or its quorum. updates includes those of learners that have left since.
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
		case c.interval == 0 || a.Needs <= c.Cycle(): // a slower one is late in any case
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
