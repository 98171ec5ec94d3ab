package round

import (
	"slices"
	"time"
)

// Verdict is what becomes of a step.
type Verdict uint8

// The verdicts.
const (
	Waits  Verdict = iota // for somebody, or for a time: see [Quorum.At]
	Closes                // with those that [Quorum.Counts] names
	Fails                 // too few came, or can come
)

// Quorum decides when a step closes and who is in it. It is a pure state machine: the
// coordinator tells it who has arrived, and so does a simulation in virtual time.
// Contributions are known by their ranks; the clock is the caller's.
type Quorum struct {
	p      Patience
	step   uint64
	places []place
	began  time.Duration // when the step was opened
	enough time.Duration // when a quorum had arrived; −1: not yet
	limit  time.Duration // of this step; 0: none
	asked  int           // ranks that the step is asked of
	here   int           // of them, those that have arrived,
	left   int           // and those that may yet
	took   []time.Duration
}

// place is what is known of a rank.
type place struct {
	asked   uint64        // the step for which it was asked
	at      time.Duration // and when
	took    time.Duration // once it has arrived
	state   placeState
	arrival int // its number among those that arrived
}

type placeState uint8

const (
	absent  placeState = iota // not asked
	coming                    // asked, and not here
	arrived                   // whole on every shard
	lost                      // nothing will come
)

// NewQuorum returns one for so many ranks, with no step open.
func NewQuorum(p Patience, ranks int) *Quorum { return &Quorum{p: p, places: make([]place, ranks)} }

// Open begins a step. asked says of each rank for which step it was asked, the present
// one if that is now, and whether it was asked at all. A rank that was asked before and is asked
// still keeps what it has. The step takes no longer than limit, if that is above 0.
func (g *Quorum) Open(step uint64, asked func(rank int) (since uint64, ok bool), limit, now time.Duration) {
	g.step, g.began, g.enough, g.limit, g.asked, g.here, g.left = step, now, -1, limit, 0, 0, 0
	var before []int // those that are here already, in the order in which they came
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

// Arrive says that a rank's contribution is whole.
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

// Drop says that the open step is not asked of a rank any more.
func (g *Quorum) Drop(rank int) {
	x := &g.places[rank]
	switch x.state {
	case absent:
		return
	case coming:
		g.left--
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
	case g.enough < 0: // fewer make up a quorum now
		g.enough = g.began
	}
}

// Ask says that somebody computes a rank's contribution from now on, be it again.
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

// Lose says that nothing will come from a rank.
func (g *Quorum) Lose(rank int) {
	if x := &g.places[rank]; x.state == coming {
		x.state = lost
		g.left--
	}
}

func (g *Quorum) closesWith() int {
	if g.p.Enough == 0 || g.p.Enough > g.asked {
		return g.asked
	}
	return g.p.Enough
}

func (g *Quorum) quorum() int {
	if n := g.closesWith(); g.p.Quorum == 0 || g.p.Quorum > n {
		return n
	}
	return g.p.Quorum
}

// Due is what becomes of the open step at now.
func (g *Quorum) Due(now time.Duration) Verdict {
	quorum := g.quorum()
	over := g.limit > 0 && now-g.began >= g.limit
	switch {
	case quorum == 0 || g.here+g.left < quorum:
		return Fails
	case g.here >= g.closesWith(), g.here >= quorum && (over || g.left == 0 || quorum < g.closesWith() && g.p.Grace > 0 && now-g.enough >= g.p.Grace):
		return Closes
	case over:
		return Fails
	}
	return Waits
}

// At is when the verdict changes if nobody arrives; ok is false if it does not.
func (g *Quorum) At() (at time.Duration, ok bool) {
	if g.limit > 0 {
		at, ok = g.began+g.limit, true
	}
	if g.enough >= 0 && g.p.Grace > 0 && (!ok || g.enough+g.p.Grace < at) {
		at, ok = g.enough+g.p.Grace, true
	}
	return at, ok
}

// Counts reports whether the step closes with a rank: one of the first that arrived.
func (g *Quorum) Counts(rank int) bool {
	x := &g.places[rank]
	return x.state == arrived && x.arrival < g.closesWith()
}

// Settle ends the step with the ranks that were counted, whichever coordinator decided that. What others have
// must arrive again if it is to count in the next step.
func (g *Quorum) Settle(counted func(rank int) bool) {
	for rank := range g.places {
		switch x := &g.places[rank]; {
		case counted(rank):
			*x = place{}
		case x.state == arrived:
			x.state = coming
		}
	}
	g.asked, g.here, g.left = 0, 0, 0
}

// Void ends the step with nobody: a rank that came late for an earlier one still counts when it is
// opened again.
func (g *Quorum) Void() { g.Settle(func(int) bool { return false }) }

// Delay moves the times by a while in which nobody could be heard.
func (g *Quorum) Delay(by time.Duration) {
	g.began += by
	if g.enough >= 0 {
		g.enough += by
	}
	for i := range g.places {
		g.places[i].at += by
	}
}

// Stays reports whether a rank that the step closes without counts in the next one if it
// is done by then: it is asked no other thing until that is known.
func (g *Quorum) Stays(rank int, next uint64) bool {
	x := &g.places[rank]
	return g.p.Late && !g.Counts(rank) && (x.state == coming || x.state == arrived) && InTime(x.asked, next, g.p.MaxLag)
}

// Asked is the step for which a rank was asked.
func (g *Quorum) Asked(rank int) uint64 { return g.places[rank].asked }

// Forget begins anew to learn how long contributions take: a coordinator that learns of them from a
// record knows who came, and not when.
func (g *Quorum) Forget() { g.took = g.took[:0] }

// Took is how long the contribution of a rank took, which has arrived; 0 if it has not.
func (g *Quorum) Took(rank int) time.Duration { return g.places[rank].took }

// recent is of how many contributions the deadline knows how long they took, least how
// many it must know.
const recent, least = 100, 5

// Limit is the longest time that the next step may take; 0: any. As soon as it knows what
// contributions take it follows that, and is then at most the fixed deadline.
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

// LimitOf is the limit of a step that failed so many times: a deadline that follows how
// long contributions take doubles, for they may take longer than they did.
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

// Expected is, by rank, the step for which a contribution is still expected; −1: none is.
func (g *Quorum) Expected() []int64 {
	out := make([]int64, len(g.places))
	for rank, x := range g.places {
		if out[rank] = -1; x.state != absent {
			out[rank] = int64(x.asked)
		}
	}
	return out
}

// Expect goes on from what [Quorum.Expected] said of the quorum of another process.
func (g *Quorum) Expect(expected []int64, now time.Duration) {
	for rank, step := range expected[:min(len(expected), len(g.places))] {
		if step >= 0 {
			g.places[rank] = place{asked: uint64(step), at: now, state: coming}
		}
	}
}

// Excuse is the former name of [Quorum.Drop].
//
// Deprecated: use [Quorum.Drop].
func (g *Quorum) Excuse(rank int) { g.Drop(rank) }
