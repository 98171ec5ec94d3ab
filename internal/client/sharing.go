package client

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// sharing divides the ranks of one session among several applications, each of which has a seat. It is a pure state
// machine on top of the session, and does for one seat what [Session.Take] and [Session.Push] do for all ranks. Servers
// see one worker, so a rank moves between seats without a decision.
type sharing struct {
	ses     *Session
	opts    ShareOptions
	seats   []*seat         // in the order in which they came
	given   map[int]handout // by rank: the seat that got it last
	started bool            // the wait for the first seats is over
}

// handout records that a seat was given a rank. The state tells this assignment of the rank from a later one.
type handout struct {
	to    *seat
	state *rankState
}

// seat is what the sharing knows about one application.
type seat struct {
	index  int
	active bool       // it has asked for work, and has neither left nor been evicted since
	work   Work       // what it was given since it last asked
	loans  []*version // the versions that it may be reading
	kept   []*landing // memory that it may be reading, and that has left the ring of versions

	worked  bool     // it has been given work
	rewound *Rewound // a rollback that it has yet to learn of
	ended   error    // why it gets no more work

	inFlight   int    // its complete contributions that are neither applied nor discarded
	pushedTo   uint64 // one past the last step that it has pushed
	discardErr error  // why one of its contributions was discarded; flushed returns it once
}

func newSharing(s *Session, o ShareOptions) *sharing {
	return &sharing{ses: s, opts: o, given: map[int]handout{}}
}

// add returns a new seat, which gets ranks once it asks for work.
func (g *sharing) add(index int) *seat {
	a := &seat{index: index}
	g.seats = append(g.seats, a)
	return a
}

// evict gives a's ranks to the other seats for good. Its application may be alive and resume later, so its parameters
// leave the ring of versions unchanged, and no other seat gets its buffers.
func (g *sharing) evict(a *seat, why error) {
	for _, v := range a.loans {
		g.ses.pulls.dest.pin(v.landing, 1)
		a.kept = append(a.kept, v.landing)
	}
	g.release(a)
	a.active = false
	a.ended = why
	if g.given[0].to == a && g.ses.Err() == nil { // Another seat leads, even if rank 0 has no step left.
		delete(g.given, 0)
	}
}

// remove ends a seat. Its complete contributions stay in flight.
func (g *sharing) remove(a *seat) {
	g.evict(a, errLeft)
	for _, x := range a.kept {
		g.ses.pulls.dest.pin(x, -1)
	}
	a.kept = nil
	g.ses.pushes.buffers.disown(a)
	g.seats = slices.DeleteFunc(g.seats, func(b *seat) bool { return b == a })
}

// ask records that a has ended its work and wants more.
func (g *sharing) ask(a *seat) {
	g.release(a)
	a.active = a.ended == nil
}

// release takes back a's parameters, and the ranks that it has not pushed completely.
func (g *sharing) release(a *seat) {
	g.ses.pushes.dropUnfinished(func(rank int) bool { return g.holds(a, rank) })
	for _, rank := range a.work.Ranks {
		if g.holds(a, rank) {
			g.given[rank].state.withdraw()
		}
	}
	for _, v := range a.loans {
		v.addReaders(-1)
	}
	a.loans = nil
	a.work = Work{}
}

// holds reports whether rank is part of a's work, and has gone to no other seat or worker since.
func (g *sharing) holds(a *seat, rank int) bool {
	return slices.Contains(a.work.Ranks, rank) && g.given[rank] == handout{a, g.ses.ranks.served[rank]}
}

// isComputed reports whether some seat is computing r.
func (g *sharing) isComputed(r *rankState) bool {
	return r.issued || g.ses.pushes.unfinished(r.rank) != nil
}

// ranksOf returns the ranks whose next steps go to a. The session's ranks go round-robin to the processes' indexes,
// so a process keeps its ranks from step to step. The ranks of absent processes go round-robin to the others.
func (g *sharing) ranksOf(a *seat) (ranks []*rankState) {
	if !a.active {
		return nil
	}
	places := make([]*seat, g.opts.Processes)
	for _, b := range g.seats {
		switch {
		case !b.active:
		case b.index < g.opts.Processes && places[b.index] == nil:
			places[b.index] = b
		default:
			places = append(places, b)
		}
	}
	present := slices.DeleteFunc(slices.Clone(places), func(b *seat) bool { return b == nil })
	all := g.ses.ranks.sorted()
	turn := 0
	for _, b := range places[:min(len(all), len(places))] { // Seats without a rank of their own stand in first.
		if b != nil {
			turn++
		}
	}
	for i, r := range all {
		to := places[i%len(places)]
		if to == nil {
			to = present[turn%len(present)]
			turn++
		}
		if to == a {
			ranks = append(ranks, r)
		}
	}
	return ranks
}

// countActive returns the number of seats that take work.
func (g *sharing) countActive() (n int) {
	for _, a := range g.seats {
		if a.active {
			n++
		}
	}
	return n
}

// startIfDue ends the wait for the first seats. As the coordinator does for workers, the sharing waits long in a new
// job, and briefly in one that has made steps.
func (g *sharing) startIfDue(now time.Duration) {
	if g.started {
		return
	}
	hasSteps := slices.ContainsFunc(g.ses.ranks.sorted(), func(r *rankState) bool { return r.next > 0 })
	overdue := g.opts.StartTimeout > 0 && now >= g.opts.StartTimeout || hasSteps && now >= g.ses.plan.WorkerTimeout
	g.started = overdue || g.countActive() >= g.opts.StartWith
}

// spreadRollback passes a rollback of the session on to every seat that has worked.
func (g *sharing) spreadRollback() {
	to, ok := g.ses.Rewound()
	if !ok {
		return
	}
	for _, a := range g.seats {
		if a.worked {
			a.rewound = g.ses.back(to)
		}
		if a.pushedTo > to {
			a.pushedTo = to
			a.discardErr = a.rewound
		}
	}
}

// isRewound reports whether a has yet to learn of a rollback.
func (g *sharing) isRewound(a *seat) bool {
	g.spreadRollback()
	return a.rewound != nil
}

// errOf returns the reason why a or the session has ended, or nil.
func (g *sharing) errOf(a *seat) error {
	if a.ended != nil {
		return a.ended
	}
	return g.ses.Err()
}

// take returns the next work of a seat that has asked. The work has no ranks if none is ready. The errors are those of
// [Worker.Pull].
func (g *sharing) take(a *seat, now time.Duration) (Work, error) {
	if err := g.errOf(a); err != nil {
		if g.leads(a) {
			g.given[0] = handout{to: a} // The lead of a job that has ended does not pass on when this seat leaves.
		}
		return Work{}, err
	}
	if g.isRewound(a) {
		return Work{}, a.takeRollback()
	}
	g.startIfDue(now)
	if !g.started {
		return Work{}, nil
	}
	g.ses.pulls.forgetGone()
	ranks := g.ranksOf(a)
	served := len(ranks)
	w, ok := g.ses.issueWork(slices.DeleteFunc(ranks, g.isComputed), a.borrow)
	if !ok {
		return Work{}, nil
	}
	w.Served = served
	w.Gained = nil
	for _, rank := range w.Ranks {
		r := g.ses.ranks.served[rank]
		r.continueAt(r.next, r.own && g.given[rank].to == a)
		g.given[rank] = handout{a, r}
		if !r.own {
			w.Gained = append(w.Gained, rank)
		}
	}
	g.ses.pushes.reclaimBuffers(a, &w)
	a.worked = true
	a.work = w
	a.work.Ranks = slices.Clone(w.Ranks)
	return w, nil
}

// borrow keeps v unchanged until the seat asks again.
func (a *seat) borrow(v *version) {
	v.addReaders(1)
	a.loans = append(a.loans, v)
}

// takeRollback returns the pending rollback, which flushed then no longer reports.
func (a *seat) takeRollback() error {
	err := a.rewound
	a.rewound = nil
	if rw := (*Rewound)(nil); errors.As(a.discardErr, &rw) {
		a.discardErr = nil
	}
	return err
}

// readsOverwritten reports whether a server has overwritten parameters on which a computes.
func (g *sharing) readsOverwritten(a *seat) bool {
	return slices.ContainsFunc(a.loans, g.ses.pulls.isOverwritten)
}

// checkPush returns an error unless a may push c.
func (g *sharing) checkPush(a *seat, c *Contribution) error {
	if a.ended != nil {
		return a.ended
	}
	if !g.holds(a, c.Rank) || g.readsOverwritten(a) {
		return fmt.Errorf("rank %d, step %d: %w", c.Rank, g.ses.updateCount(c.Step), ErrNotMine)
	}
	return nil
}

// push is [Session.Push] for one seat.
func (g *sharing) push(a *seat, c Contribution, now time.Duration) ([]Out, error) {
	if err := g.checkPush(a, &c); err != nil {
		return nil, err
	}
	free := c.Free
	c.Free = func(why error) {
		a.inFlight--
		if a.discardErr == nil {
			a.discardErr = why
		}
		if free != nil {
			free(why)
		}
	}
	outs, err := g.ses.Push(c, now)
	if err == nil {
		a.inFlight++
		a.pushedTo = max(a.pushedTo, c.Step+1)
	}
	return outs, err
}

// pushPrefix is [Session.PushPrefix] for one seat.
func (g *sharing) pushPrefix(a *seat, c Contribution, n int, now time.Duration) ([]Out, error) {
	if err := g.checkPush(a, &c); err != nil {
		return nil, err
	}
	return g.ses.PushPrefix(c, n, now)
}

// flushed is [Session.Flushed] for one seat. It does not wait for the others' pushes, which may need a's next one.
func (g *sharing) flushed(a *seat) (bool, error) {
	g.spreadRollback()
	led := &g.ses.led
	awaitsCheckpoint := a.discardErr == nil && g.ses.plan.Durable && a.pushedTo > led.Slowest(led.Newest())
	if a.inFlight > 0 || awaitsCheckpoint {
		return false, nil
	}
	err := a.discardErr
	a.discardErr = nil
	return true, err
}

// leads reports whether a serves the job's first rank. After the job's end, that is the seat that got it last.
func (g *sharing) leads(a *seat) bool {
	if a.ended != nil || !g.ses.ranks.servesFirst() {
		return false
	}
	last, r := g.given[0].to, g.ses.ranks.served[0]
	if last != nil && (g.ses.Err() != nil || r != nil && g.isComputed(r)) {
		return last == a
	}
	keeps := last == nil || last == a
	return keeps && slices.Contains(g.ranksOf(a), r)
}

// owed returns a step that waits for a, if there is one. The seat holds it without having pushed all of it, has not
// taken it although it is ready, or keeps the memory that its parameters need.
func (g *sharing) owed(a *seat) readyWork {
	noneAsks := g.countActive() == 0
	if g.errOf(a) != nil || !g.started && !noneAsks {
		return readyWork{}
	}
	for _, rank := range a.work.Ranks {
		if g.holds(a, rank) && g.isComputed(g.given[rank].state) {
			return readyWork{true, g.ses.updateCount(a.work.Step), rank}
		}
	}
	own := g.ranksOf(a)
	for _, r := range g.ses.ranks.sorted() {
		_, ready := g.ses.pulls.ready(r)
		untaken := ready && !g.isComputed(r) && (noneAsks || slices.Contains(own, r))
		keepsMemory := g.ses.ranks.isDue(r) && slices.Contains(a.loans, g.ses.pulls.inTheWayOf(r))
		if untaken || keepsMemory {
			return readyWork{true, g.ses.updateCount(r.next), r.rank}
		}
	}
	return readyWork{}
}

// waiting describes what blocks a on this machine, or returns "" if nothing does. quiet is true if the wait is not
// worth a message yet.
func (g *sharing) waiting(a *seat, now time.Duration) (text string, quiet bool) {
	served := len(g.ses.ranks.served)
	switch {
	case served == 0:
		return "", false
	case !g.started:
		return fmt.Sprintf("waiting for the processes of this machine: %d of %d have joined", g.countActive(), g.opts.StartWith), now < quietStart
	case len(g.ranksOf(a)) == 0:
		return fmt.Sprintf("waiting as a spare: other processes have the %d ranks of this machine", served), false
	}
	for _, b := range g.seats {
		if owed := g.owed(b); owed.exists && b != a {
			return fmt.Sprintf("step %d waits for rank %d (process %d of this machine)", owed.step, owed.rank, b.index), g.ses.pulls.isUsualStep(now)
		}
	}
	return "", false
}
