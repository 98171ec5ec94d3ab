package round

import (
	"math"
	"slices"
)

// Pacer decides for one learner when it calls a round, and for which rounds it sends updates. Its
// unit of time is the call: a learner whose uploads last k calls sends k rounds early.
type Pacer struct {
	Every, Fragments uint64
	Rounds           uint64 // of the job

	next, called uint64    // rounds that have closed, and that were called
	since        int64     // whole inner steps since the last call
	stepFrom     uint64    // called, when the present inner step began
	stepCalls    uint64    // during the last one
	leads        [4]uint64 // calls during the last uploads
}

// Readiness is what a learner can do for a round.
type Readiness uint8

// The states of a round's fragment.
const (
	Stale     Readiness = iota // the learner lacks its last commit
	Untrained                  // it can be sent, but has no new inner steps
	Trained
	Sent
)

// Restart forgets all calls; next is the open round.
func (p *Pacer) Restart(next uint64) { p.next, p.called, p.stepFrom, p.since = next, next, next, 0 }

// Start notes that the first inner step begins.
func (p *Pacer) Start() { p.stepFrom = p.called }

// Called is the number of rounds that were called.
func (p *Pacer) Called() uint64 { return p.called }

// Heard notes that n rounds are called.
func (p *Pacer) Heard(n uint64) {
	if n > p.called {
		p.called, p.since = n, -1 // the present step began before it
	}
}

// Opened notes that all rounds before next have closed.
func (p *Pacer) Opened(next uint64) {
	p.next = next
	p.Heard(next)
}

// Stepped counts an inner step, and reports whether the learner calls a round after it. The call
// after the last round ends that round's grace.
func (p *Pacer) Stepped() bool {
	p.since++
	p.stepCalls = p.called - p.stepFrom
	q := p.called % p.Fragments
	calls := p.since >= int64((q+1)*p.Every/p.Fragments-q*p.Every/p.Fragments) && !p.overdue() && p.called <= p.Rounds
	if calls {
		p.called, p.since = p.called+1, 0
	}
	p.stepFrom = p.called
	return calls
}

// overdue reports whether the open round holds up further calls.
func (p *Pacer) overdue() bool { return p.called >= p.next+calledAtOnce }

// Uploaded notes the end of an upload that began when from rounds were called. A share below 1 is
// what had arrived when its round closed.
func (p *Pacer) Uploaded(from uint64, share float64) {
	calls := p.called - min(from, p.called)
	if share < 1 {
		calls = max(1, uint64(math.Ceil(float64(calls)/max(share, 0.5))))
	}
	copy(p.leads[1:], p.leads[:])
	p.leads[0] = min(calls, p.Fragments-1)
}

// End is the first round for which servers accept no update yet.
func (p *Pacer) End() uint64 { return min(p.next+p.Fragments, p.Rounds) }

// Choose returns the rounds to send now, for a learner whose uplink is idle. A blocked learner
// waits for a commit.
func (p *Pacer) Choose(state func(round uint64) Readiness, blocked bool) []uint64 {
	lead := slices.Max(p.leads[:])
	if lead == 0 { // with those that will pass during the next inner step
		return p.Ready(state, p.called+max(p.stepCalls, 1)-1)
	}
	for end := min(p.called+lead, p.End()); end > p.called && state(end-1) != Sent; end-- {
		if state(end-1) == Trained {
			return []uint64{end - 1}
		}
	}
	if !blocked && !p.overdue() && slices.Min(p.leads[:]) > 0 {
		return nil
	}
	rounds := p.Ready(state, p.called) // the open round may need this learner for its quorum
	return rounds[:min(1, len(rounds))]
}

// Ready returns all rounds before end that can be sent.
func (p *Pacer) Ready(state func(round uint64) Readiness, end uint64) (rounds []uint64) {
	for t := p.next; t < min(end, p.End()); t++ {
		if s := state(t); s == Trained || s == Untrained && t < p.called {
			rounds = append(rounds, t)
		}
	}
	return rounds
}
