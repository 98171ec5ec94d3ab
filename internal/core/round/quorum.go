package round

import (
	"cmp"
	"slices"
	"time"
)

// StragglerPolicy specifies how many contributions a step or round waits for, and for how long. The zero value waits
// for every rank that was asked.
type StragglerPolicy struct {
	Enough   int           // number of contributions with which the step closes at once; 0 means all
	Quorum   int           // minimum number of contributions; 0 means Enough
	Grace    time.Duration // extra time for stragglers once the quorum is reached
	Deadline time.Duration // maximum duration of a step; 0 means none
	// Spread, if above 0, makes the deadline adaptive: the median duration of recent contributions plus Spread times
	// their median absolute deviation.
	Spread float64
	// Late lets a contribution that misses its step count in a later one, at most MaxLag steps later.
	Late   bool
	MaxLag uint64
}

// Verdict says whether an open step keeps waiting, closes or fails.
type Verdict uint8

// The verdicts.
const (
	Waits  Verdict = iota // the step waits for a contribution or a timeout; see [Quorum.At]
	Closes                // the step closes with the ranks for which [Quorum.Counts] is true
	Fails                 // too few contributions have arrived or can still arrive
)

// Quorum decides when a step closes and which ranks it includes. It is a pure state machine: the coordinator, or a
// simulation in virtual time, reports arrivals by rank and passes in the time.
type Quorum struct {
	p      StragglerPolicy
	step   uint64
	places []place
	began  time.Duration // when the step was opened
	enough time.Duration // when the quorum was reached; −1 if not yet
	limit  time.Duration // deadline of this step; 0 means none
	target int           // replaces p.Enough in this round, unless it is 0
	asked  int           // number of ranks asked to contribute
	here   int           // number of those that have arrived
	left   int           // number of those that may still arrive
	failed int           // number of those that have answered without an update
	took   []time.Duration
	// private makes the round wait for all who can still arrive, and close with any number of them.
	private bool
}

// place tracks one rank's contribution to the open step.
type place struct {
	asked   uint64        // the step for which it was asked
	at      time.Duration // when it was asked
	took    time.Duration // time from the request to the arrival
	state   placeState
	arrival int    // its position in the order of arrival
	failure string // why it has no update, if its state is failed
}

type placeState uint8

const (
	absent  placeState = iota // not asked
	coming                    // asked, but not yet arrived
	arrived                   // complete on every shard
	lost                      // will not arrive
	failed                    // answered without an update
)

// NewQuorum returns a Quorum for the given number of ranks, with no open step.
func NewQuorum(p StragglerPolicy, ranks int) *Quorum {
	return &Quorum{p: p, places: make([]place, ranks)}
}

// Open starts waiting for the contributions to step, with the deadline limit (0 means none). asked reports whether a
// rank takes part, and the step for which its contribution was requested. A rank that was asked for an earlier step
// keeps its progress.
func (g *Quorum) Open(step uint64, asked func(rank int) (since uint64, ok bool), limit, now time.Duration) {
	g.step, g.began, g.enough, g.limit, g.asked, g.here, g.left = step, now, -1, limit, 0, 0, 0
	g.failed = 0
	var before []int // ranks that have already arrived, to be sorted by arrival
	for r := range g.places {
		x := &g.places[r]
		since, ok := asked(r)
		if !ok {
			*x = place{}
			continue
		}
		g.asked++
		switch {
		case since == step || x.state == absent || x.asked != since:
			*x = place{asked: since, at: now, state: coming}
		case x.state == arrived:
			before = append(before, r)
		}
		if x.state == coming {
			g.left++
		}
	}
	slices.SortStableFunc(before, func(a, b int) int { return g.places[a].arrival - g.places[b].arrival })
	for _, r := range before {
		g.places[r].state = coming
		g.left++
		g.arrive(r, now)
	}
}

// Arrive records that rank's contribution is complete on every shard.
func (g *Quorum) Arrive(rank int, now time.Duration) {
	if x := &g.places[rank]; x.state == coming {
		x.took = now - x.at
		if g.took = append(g.took, x.took); len(g.took) > 2*recent {
			g.took = append(g.took[:0], g.took[recent:]...)
		}
		g.arrive(rank, now)
	}
}

func (g *Quorum) arrive(rank int, now time.Duration) {
	x := &g.places[rank]
	x.state, x.arrival = arrived, g.here
	g.left--
	if g.here++; g.here == g.quorum() && g.enough < 0 {
		g.enough = now
	}
}

// Drop removes rank from the open step, which then neither waits for it nor counts it.
func (g *Quorum) Drop(rank int) {
	x := &g.places[rank]
	switch x.state {
	case absent:
		return
	case coming:
		g.left--
	case failed:
		g.failed--
	case arrived:
		g.here--
		for i := range g.places {
			if y := &g.places[i]; y.state == arrived && y.arrival > x.arrival {
				y.arrival--
			}
		}
	}
	*x = place{}
	switch g.asked--; {
	case g.here < g.quorum():
		g.enough = -1
	case g.enough < 0: // the smaller quorum is already met
		g.enough = g.began
	}
}

// Ask records that a worker starts, or restarts, computing rank's contribution at now.
func (g *Quorum) Ask(rank int, now time.Duration) {
	since := g.step
	if x := &g.places[rank]; x.state != absent {
		since = x.asked
	}
	g.Drop(rank)
	g.places[rank] = place{asked: since, at: now, state: coming}
	g.asked++
	g.left++
}

// Lose records that rank's pending contribution will never arrive.
func (g *Quorum) Lose(rank int) {
	if x := &g.places[rank]; x.state == coming {
		x.state = lost
		g.left--
	}
}

// Lost reports whether [Quorum.Lose] has given up rank's contribution to the open step.
func (g *Quorum) Lost(rank int) bool { return g.places[rank].state == lost }

func (g *Quorum) closesWith() int {
	if g.private {
		return g.asked
	}
	return min(g.asked, cmp.Or(g.target, g.p.Enough, g.asked))
}

// quorum returns the number of updates without which the step does not close. Unless the policy sets that number, the
// step goes on without the ranks that have failed.
func (g *Quorum) quorum() int {
	if g.p.Quorum == 0 {
		return max(0, g.closesWith()-g.failed)
	}
	return min(g.p.Quorum, g.closesWith())
}

// Expired reports whether the deadline of the open step has passed.
func (g *Quorum) Expired(now time.Duration) bool { return g.limit > 0 && now-g.began >= g.limit }

// Due returns whether the open step should keep waiting, close or fail at time now.
func (g *Quorum) Due(now time.Duration) Verdict {
	quorum := g.quorum()
	over := g.Expired(now)
	switch {
	case g.private && (over || g.left == 0):
		return Closes
	case g.private:
		return Waits
	case g.asked == 0 || g.here+g.left < quorum:
		return Fails
	case g.here >= g.closesWith(), g.here >= quorum && (over || g.left == 0 || quorum < g.closesWith() && g.p.Grace > 0 && now-g.enough >= g.p.Grace):
		return Closes
	case over:
		return Fails
	}
	return Waits
}

// At returns the time at which the result of [Quorum.Due] changes if no further contribution arrives. ok is false if no
// deadline or grace period is running.
func (g *Quorum) At() (at time.Duration, ok bool) {
	if g.limit > 0 {
		at, ok = g.began+g.limit, true
	}
	if g.enough >= 0 && g.p.Grace > 0 && (!ok || g.enough+g.p.Grace < at) {
		at, ok = g.enough+g.p.Grace, true
	}
	return at, ok
}

// Counts reports whether the step includes rank's contribution, that is, whether it was among the first to arrive.
// The empty contribution of a failed rank is always included, and takes no other rank's place.
func (g *Quorum) Counts(rank int) bool {
	x := &g.places[rank]
	return x.state == failed || x.state == arrived && x.arrival < g.closesWith()
}

// Settle ends the open step. counted reports which ranks it included, which another coordinator may have decided. The
// contributions of the other ranks must arrive again to count in the next step.
func (g *Quorum) Settle(counted func(rank int) bool) {
	for rank := range g.places {
		switch x := &g.places[rank]; {
		case counted(rank):
			*x = place{}
		case x.state == arrived || x.state == failed:
			x.state = coming
		}
	}
	g.asked, g.here, g.left, g.failed = 0, 0, 0, 0
}

// AbortStep ends the open step without counting any contribution. Stragglers from earlier steps may still count when
// the step is opened again.
func (g *Quorum) AbortStep() { g.Settle(func(int) bool { return false }) }

// Delay shifts the step's timers later by the given duration, so that an outage does not count against workers.
func (g *Quorum) Delay(by time.Duration) {
	g.began += by
	if g.enough >= 0 {
		g.enough += by
	}
	for i := range g.places {
		g.places[i].at += by
	}
}

// Stays reports whether rank is a straggler whose contribution misses the open step but may still count in step next.
// Such a rank is given no new work.
func (g *Quorum) Stays(rank int, next uint64) bool {
	x := &g.places[rank]
	return g.p.Late && !g.Counts(rank) && (x.state == coming || x.state == arrived) && InTime(x.asked, next, g.p.MaxLag)
}

// Asked returns the step for which rank's contribution was requested.
func (g *Quorum) Asked(rank int) uint64 { return g.places[rank].asked }

// Forget discards the measured durations from which the adaptive deadline is computed. It serves a coordinator that
// learned of arrivals from a record, which has no times.
func (g *Quorum) Forget() { g.took = g.took[:0] }

// Took returns the time that rank's contribution took to arrive, or 0 if it has not arrived.
func (g *Quorum) Took(rank int) time.Duration { return g.places[rank].took }

// The adaptive deadline is computed from the last recent durations, and needs at least least of them.
const recent, least = 100, 5

// Limit returns the deadline for the next step; 0 means none. If Spread is set and enough durations are known, the
// deadline adapts to them, but never exceeds the fixed deadline.
func (g *Quorum) Limit() time.Duration {
	if g.p.Spread <= 0 || len(g.took) < least {
		return g.p.Deadline
	}
	last := slices.Clone(g.took[max(0, len(g.took)-recent):])
	middle := median(last)
	for i := range last {
		last[i] = max(last[i]-middle, middle-last[i])
	}
	limit := middle + time.Duration(g.p.Spread*float64(median(last)))
	if g.p.Deadline > 0 {
		limit = min(limit, g.p.Deadline)
	}
	return max(limit, time.Millisecond)
}

// LimitOf returns the deadline after try failed attempts. An adaptive deadline doubles with each attempt, up to the
// fixed deadline, because contributions may have become slower.
func (g *Quorum) LimitOf(try uint64) time.Duration {
	limit := g.Limit()
	if limit == g.p.Deadline {
		return limit
	}
	if limit <<= min(try, 16); g.p.Deadline > 0 {
		limit = min(limit, g.p.Deadline)
	}
	return limit
}

func median(x []time.Duration) time.Duration {
	slices.Sort(x)
	return (x[(len(x)-1)/2] + x[len(x)/2]) / 2
}

// Expected returns, by rank, the step for which a contribution is still expected, or −1 if none is.
func (g *Quorum) Expected() []int64 {
	out := make([]int64, len(g.places))
	for rank, x := range g.places {
		if out[rank] = -1; x.state != absent {
			out[rank] = int64(x.asked)
		}
	}
	return out
}

// Expect restores the pending contributions that [Quorum.Expected] returned in another process.
func (g *Quorum) Expect(expected []int64, now time.Duration) {
	for rank, step := range expected[:min(len(expected), len(g.places))] {
		if step >= 0 {
			g.places[rank] = place{asked: uint64(step), at: now, state: coming}
		}
	}
}
