package round

import (
	"math"
	"slices"
)

// Pacer decides when a learner calls (requests) a round, and for which rounds it sends updates. It measures time in
// calls: a learner whose uploads last k calls sends its updates k rounds early.
type Pacer struct {
	Every, Fragments uint64
	Rounds           uint64 // total number of rounds in the job

	next, called uint64    // numbers of closed rounds and of called rounds
	since        int64     // whole inner steps since the last call
	stepFrom     uint64    // value of called when the current inner step began
	stepCalls    uint64    // calls during the last inner step
	leads        [4]uint64 // calls during each of the last uploads
}

// Readiness describes whether a learner can send an update for a round.
type Readiness uint8

// The states of a round's fragment.
const (
	Stale     Readiness = iota // the learner lacks the fragment's last commit
	Untrained                  // an update can be sent, but it covers no new inner steps
	Trained
	Sent
)

// Restart discards all recorded calls and makes next the open round.
func (p *Pacer) Restart(next uint64) { p.next, p.called, p.stepFrom, p.since = next, next, next, 0 }

// Start records that the learner begins its first inner step.
func (p *Pacer) Start() { p.stepFrom = p.called }

// Called returns the number of rounds that are known to have been called.
func (p *Pacer) Called() uint64 { return p.called }

// Heard records a report that n rounds have been called.
func (p *Pacer) Heard(n uint64) {
	if n > p.called {
		p.called, p.since = n, -1 // the current inner step began before the call
	}
}

// Opened records that all rounds before next have closed.
func (p *Pacer) Opened(next uint64) {
	p.next = next
	p.Heard(next)
}

// Stepped records a finished inner step, and reports whether the learner should now call a round. One extra call after
// the last round ends that round's grace period.
func (p *Pacer) Stepped() bool {
	p.since++
	p.stepCalls = p.called - p.stepFrom
	calls := p.since >= int64(p.stepsBefore(p.called)) && !p.overdue() && p.called <= p.Rounds
	if calls {
		p.called, p.since = p.called+1, 0
	}
	p.stepFrom = p.called
	return calls
}

// stepsBefore returns the inner steps between the call of a round and the call before it. The rounds of all fragments
// divide Every steps as evenly as whole numbers can: 10 steps and 3 fragments give 3, 3 and 4.
func (p *Pacer) stepsBefore(round uint64) uint64 {
	fragment := round % p.Fragments
	return (fragment+1)*p.Every/p.Fragments - fragment*p.Every/p.Fragments
}

// overdue reports whether the open round must close before another round may be called.
func (p *Pacer) overdue() bool { return p.called >= p.next+calledAtOnce }

// Uploaded records how many calls an upload lasted. from is the value of [Pacer.Called] when it began. share is the
// fraction that had arrived when its round closed, or 1 for a complete upload.
func (p *Pacer) Uploaded(from uint64, share float64) {
	calls := p.called - min(from, p.called)
	if share < 1 {
		calls = max(1, uint64(math.Ceil(float64(calls)/max(share, 0.5))))
	}
	copy(p.leads[1:], p.leads[:])
	p.leads[0] = min(calls, p.Fragments-1)
}

// End returns the first round for which servers do not yet accept updates.
func (p *Pacer) End() uint64 { return min(p.next+p.Fragments, p.Rounds) }

// Choose returns the rounds for which a learner with an idle uplink should send updates now. state gives the learner's
// readiness for a round, and blocked means that the learner is waiting for a commit.
func (p *Pacer) Choose(state func(round uint64) Readiness, blocked bool) []uint64 {
	lead := slices.Max(p.leads[:])
	if lead == 0 {
		return p.onTime(state)
	}
	if round, ok := p.early(state, lead); ok {
		return []uint64{round}
	}
	if isAlwaysLate := slices.Min(p.leads[:]) > 0; isAlwaysLate && !blocked && !p.overdue() {
		return nil
	}
	return p.forQuorum(state)
}

// onTime is the choice of a learner whose uploads end before the next call. It sends for the rounds that have been
// called, and for those that will be during its next inner step.
func (p *Pacer) onTime(state func(round uint64) Readiness) []uint64 {
	return p.Ready(state, p.called+max(p.stepCalls, 1)-1)
}

// early is the choice of a learner whose uploads last lead calls: the latest round that is called by then, and for
// which it has trained. It never goes back behind a round that it has sent.
func (p *Pacer) early(state func(round uint64) Readiness, lead uint64) (round uint64, ok bool) {
	for end := min(p.called+lead, p.End()); end > p.called && state(end-1) != Sent; end-- {
		if state(end-1) == Trained {
			return end - 1, true
		}
	}
	return 0, false
}

// forQuorum chooses the oldest called round, which may be unable to close without this learner.
func (p *Pacer) forQuorum(state func(round uint64) Readiness) []uint64 {
	rounds := p.Ready(state, p.called)
	return rounds[:min(1, len(rounds))]
}

// Ready returns the rounds before end for which the learner can send an update, given its readiness in state.
func (p *Pacer) Ready(state func(round uint64) Readiness, end uint64) (rounds []uint64) {
	for t := p.next; t < min(end, p.End()); t++ {
		if s := state(t); s == Trained || s == Untrained && t < p.called {
			rounds = append(rounds, t)
		}
	}
	return rounds
}
