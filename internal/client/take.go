package client

import (
	"slices"
	"time"
)

// Take returns the next work, or false if none is ready. Ranks that it returned earlier and that were not pushed are
// returned again.
func (s *Session) Take(now time.Duration) (Work, bool) {
	if s.plan == nil || s.err != nil {
		return Work{}, false
	}
	s.pulls.endLoans()
	s.pulls.forgetGone()
	s.pushes.dropUnfinished(func(int) bool { return true })
	if s.nodes.exchange != nil && !s.nodes.restart() {
		return Work{}, false
	}
	if w, ok := s.pulls.takeEvaluation(); ok {
		return w, true
	}
	w, ok := s.issueWork(s.ranks.sorted(), (*version).lend)
	if ok {
		w.Served = len(s.ranks.served)
		s.pushes.reclaimBuffers(nil, &w)
	}
	return w, ok
}

// issueWork returns the next step of those of the given ranks that are ready for the same one, and withdraws the others.
// It calls lend for each version of the parameters in the work.
func (s *Session) issueWork(ranks []*rankState, lend func(*version)) (Work, bool) {
	var w Work
	// Shards answer for each rank separately. Waiting for all answers keeps the ranks of one step in one piece of work.
	known := !slices.ContainsFunc(ranks, func(r *rankState) bool { return !r.known })
	for _, r := range ranks {
		r.withdraw()
		s.ranks.skip(r)
		params, ok := s.pulls.ready(r)
		awaitsOwnPush := s.async() && s.pushes.flying(r.rank)
		if !ok || !known || awaitsOwnPush || s.ranks.awaitsReassignment(r.next) || !s.encoder.prepareResidual(r) {
			continue
		}
		if len(w.Ranks) == 0 {
			w = s.newWork(r.next, params, lend)
		} else if r.next != w.Step || params.v != w.Version {
			continue
		}
		r.issue()
		w.Ranks, w.Clients = append(w.Ranks, r.rank), append(w.Clients, s.client(r.rank))
		if !r.own {
			w.Gained = append(w.Gained, r.rank)
		}
	}
	if len(w.Ranks) == 0 {
		return w, false
	}
	w.First, w.Config = slices.Contains(w.Ranks, s.ranks.first()), s.led.Round.Config(w.Ranks[0])
	if s.encoder.secure != nil && !s.encoder.acceptSecureRound(&w) {
		return Work{}, false
	}
	s.ranks.dropRefusals()
	s.ranks.requestCopies(&w)
	s.worked = true
	return w, true
}

// newWork returns the work of a step, still without ranks.
func (s *Session) newWork(step uint64, params *version, lend func(*version)) Work {
	w := Work{Step: step, Version: params.v, Params: params.data.Float32s(),
		Roles: s.plan.Roles(step), Update: s.plan.Update(step), Phase: s.plan.Phase(step)}
	if params.data.IsPacked() {
		w.Packed = params.data
	}
	lend(params)
	if s.plan.WantsPrev(step) {
		prev := s.pulls.held(params.v - 1)
		w.Prev = prev.data.Float32s()
		lend(prev)
	}
	return w
}

// ready returns the parameters on which rank r can compute its next step.
func (p *pulls) ready(r *rankState) (*version, bool) {
	if !r.known || !p.ranks.asked(r) {
		return nil, false
	}
	return p.readyAt(r.next)
}

// readyAt returns the parameters on which the given step can be computed.
func (p *pulls) readyAt(step uint64) (*version, bool) {
	endsBefore := step >= p.plan.Steps || p.stopsBefore(step) || p.led.Finished || p.led.Halted
	if !p.ranks.asksFor(step) || endsBefore {
		return nil, false
	}
	if p.async() {
		params := &p.vers[0]
		// The version must have been requested after the rank's last push.
		return params, params.isComplete() && !p.stale(params)
	}
	params := p.newestFor(step)
	if params == nil || p.plan.WantsPrev(step) && p.held(params.v-1) == nil {
		return nil, false
	}
	return params, true
}

// newestFor returns the newest complete version that a step may use, or nil.
func (p *pulls) newestFor(step uint64) (newest *version) {
	oldest := p.wants(step)
	for i := range p.vers {
		x := &p.vers[i]
		isAllowed := x.v <= step && (x.v == oldest || x.v > oldest && !p.plan.Pinned)
		if x.isComplete() && isAllowed && (newest == nil || x.v > newest.v) {
			newest = x
		}
	}
	return newest
}
