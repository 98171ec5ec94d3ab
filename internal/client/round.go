package client

import (
	"slices"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
)

// client returns the federated client that occupies rank in the latest round. In a job without rounds it returns rank.
func (c *core) client(rank int) int {
	if c.plan.Clients == 0 {
		return rank
	}
	return c.led.Round.Client(rank)
}

// taken reports whether a valid client occupies rank in the latest round. It is always true in a job without rounds.
func (rs *rankSet) taken(rank int) bool {
	client := rs.client(rank)
	return client >= 0 && (rs.plan.Clients == 0 || client < rs.plan.Clients)
}

// keeper returns the shard that stores rank's application state.
func (rs *rankSet) keeper(rank int) int { return rs.led.State.Keeper(rank, len(rs.ranges)) }

// newRank returns the initial state of a newly assigned rank. Its next step must be queried from the shards, except in
// a job with rounds, where it is the round's step.
func (rs *rankSet) newRank(rank int) *rankState {
	if rs.plan.Clients == 0 {
		return &rankState{set: rs, rank: rank, since: rs.led.Since[rank]}
	}
	return &rankState{set: rs, rank: rank, since: rs.led.Since[rank], known: true, next: rs.led.Round.Step}
}

// asked reports whether the job currently wants a contribution from r. In a job with rounds it does so only for the
// open round. If late contributions count, r may not run ahead of the commit decisions, because its last push may still
// be moved to the next step.
func (rs *rankSet) asked(r *rankState) bool {
	if rs.beginsAnew(r) { // A session that is joining again has not applied the latest rank assignment.
		return false
	}
	if rs.plan.Clients > 0 {
		if _, counts := rs.led.Counts(r.rank); counts { // another worker has already contributed
			return false
		}
	}
	return rs.asksFor(r.next)
}

// asksFor reports whether the job currently wants any contribution to the given step.
func (rs *rankSet) asksFor(step uint64) bool {
	if rs.plan.Clients > 0 {
		return rs.led.Open && step == rs.led.Round.Step
	}
	return rs.plan.Lag == 0 || step <= rs.closing+uint64(rs.plan.Staleness)
}

// isAskedAt reports whether the job wants a contribution from a rank that is due at the given step.
func (rs *rankSet) isAskedAt(step uint64) bool {
	return slices.ContainsFunc(rs.sorted(), func(r *rankState) bool { return rs.isDue(r) && r.next == step && rs.asked(r) })
}

// first returns the lowest rank that takes part in the latest step. It skips ranks whose clients are still working on
// an earlier round.
func (rs *rankSet) first() int {
	for rank := 0; rs.plan.Clients > 0 && rank < len(rs.led.Round.Clients); rank++ {
		if !rs.led.Round.Lags(rank) {
			return rank
		}
	}
	return 0
}

// servesFirst reports whether this worker serves the lowest of the ranks that take part in the newest step.
func (rs *rankSet) servesFirst() bool {
	for rank := rs.first(); rank < rs.plan.Ranks; rank++ {
		if m, ok := rs.led.Member(rank); ok && rs.led.In(rank) && rs.taken(rank) {
			return m == rs.member()
		}
	}
	return false
}

// skip advances r past steps that committed without it before it began to compute them.
func (rs *rankSet) skip(r *rankState) {
	if rs.plan.Shrink && r.known && !r.issued {
		r.continueAt(max(r.next, rs.closing), r.own)
	}
}

// applyCount marks the in-flight contributions that the Count decision d includes in the open round.
func (p *pushes) applyCount(d *ledger.Decision) {
	me := p.member()
	for _, c := range p.flight.all {
		c.counted = c.counted || c.Step == d.Step && d.Member(c.Rank) == me
	}
}

// applyClose handles the decision d that commits a step.
func (s *Session) applyClose(d *ledger.Decision) {
	was := s.ranks.closing
	s.ranks.commitStep(d.Step)
	s.pushes.applyOutcomes(d, was)
	for _, r := range s.ranks.served {
		s.ranks.skip(r)
	}
}

// commitStep records that a decision has committed the given step.
func (rs *rankSet) commitStep(step uint64) { rs.closing = step + 1 }

// applyOutcomes marks each contribution in flight as counted, moves it to the next step, or marks it as late, as the
// commit decision d says. was is the first step that had not committed before d.
func (p *pushes) applyOutcomes(d *ledger.Decision, was uint64) {
	me := p.member()
	for _, c := range p.flight.all {
		if c.Step < was {
			continue
		}
		if c.Step < d.Step {
			c.counted = false // the round that had counted it may have been aborted
		}
		switch (round.Contribution{By: me, Rank: c.Rank, Step: c.Step, Asked: c.first}).Outcome(d, p.led.Round) {
		case round.Counted:
			c.counted = true
		case round.Replaced:
			p.flight.markLate(c)
		case round.Missed:
			if p.ranks.stillCounts(c.Version) && !p.ranks.begun(c.Rank, p.ranks.closing) {
				p.moveUp(c)
			} else {
				p.flight.markLate(c)
			}
		}
	}
}

// begun reports whether the application has started or finished computing step for rank. This can happen early, because
// parameters may arrive before the decision that commits the previous step.
func (rs *rankSet) begun(rank int, step uint64) bool {
	r := rs.served[rank]
	return r != nil && (r.next > step || r.next == step && r.issued)
}

// stillCounts reports whether a late contribution computed on version is recent enough to count in the open step.
func (rs *rankSet) stillCounts(version uint64) bool {
	return round.InTime(version, rs.closing, rs.plan.Lag) && rs.closing < rs.plan.Steps && !(rs.led.Stopped && rs.closing >= rs.led.StopAt)
}

// Wants reports whether rank's contribution to w can still count, as far as the session knows. Call it before a long
// computation.
func (s *Session) Wants(w *Work, rank int) bool {
	return s.ranks.issuedFor(rank, w.Step) != nil && (s.ranks.closing <= w.Step || s.ranks.stillCounts(w.Version))
}

// moveUp reassigns the late contribution c to the open step and schedules all of its chunks to be sent again.
func (p *pushes) moveUp(c *contribution) {
	p.buffers.move(c.Rank, c.Step, p.ranks.closing)
	c.Step = p.ranks.closing
	for ci := range c.state {
		p.resend(c, ci)
	}
	if r := p.ranks.served[c.Rank]; r != nil {
		r.continueAt(max(r.next, c.Step+1), r.own)
	}
	if p.plan.RankState {
		p.ranks.sendState(c)
	}
}

// catchUp reassigns c to the open step if its own step has already committed and the job accepts late contributions. It
// reports whether c can still count.
func (rs *rankSet) catchUp(c *Contribution) bool {
	if c.Step >= rs.closing {
		return true
	}
	if rs.plan.Lag == 0 { // The shards report that it is late, unless it waits for a ticket, which may never come.
		return rs.plan.Tickets == 0
	}
	c.Step = rs.closing
	return rs.stillCounts(c.Version)
}
