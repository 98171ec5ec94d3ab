package client

import (
	"tributary/ledger"
	"tributary/round"
)

// client returns the federated client that occupies rank in the latest round. In a job without rounds it returns rank.
func (c *core) client(rank int) int {
	if c.plan.Clients == 0 {
		return rank
	}
	return c.led.Round.Client(rank)
}

// taken reports whether a valid client occupies rank in the latest round. It is always true in a job without rounds.
func (s *Session) taken(rank int) bool {
	client := s.client(rank)
	return client >= 0 && (s.plan.Clients == 0 || client < s.plan.Clients)
}

// keeper returns the shard that stores rank's application state.
func (s *Session) keeper(rank int) int { return s.led.State.Keeper(rank, len(s.ranges)) }

// newRank returns the initial state of a newly assigned rank. Its next step must be queried from the shards, except in
// a job with rounds, where it is the round's step.
func (s *Session) newRank(rank int) *rankState {
	if s.plan.Clients == 0 {
		return &rankState{rank: rank, since: s.led.Since[rank]}
	}
	return &rankState{rank: rank, since: s.led.Since[rank], known: true, next: s.led.Round.Step}
}

// asked reports whether the job currently wants a contribution from r. In a job with rounds it does so only for the
// open round. If late contributions count, r may not run ahead of the commit decisions, because its last push may still
// be moved to the next step.
func (s *Session) asked(r *rankState) bool {
	if s.plan.Clients > 0 {
		_, counts := s.led.Counts(r.rank) // another worker has already contributed
		return s.led.Open && r.next == s.led.Round.Step && !counts
	}
	return s.plan.Lag == 0 || r.next <= s.closing+uint64(s.plan.Staleness)
}

// first returns the lowest rank that takes part in the latest step. It skips ranks whose clients are still working on
// an earlier round.
func (s *Session) first() int {
	for rank := 0; s.plan.Clients > 0 && rank < len(s.led.Round.Clients); rank++ {
		if !s.led.Round.Lags(rank) {
			return rank
		}
	}
	return 0
}

// servesFirst reports whether this worker serves the lowest of the ranks that take part in the newest step.
func (s *Session) servesFirst() bool {
	for rank := s.first(); rank < s.plan.Ranks; rank++ {
		if m, ok := s.led.Member(rank); ok && s.led.In(rank) && s.taken(rank) {
			return m == s.member()
		}
	}
	return false
}

// skip advances r past steps that committed without it before it began to compute them.
func (s *Session) skip(r *rankState) {
	if s.plan.Shrink && r.known && !r.issued {
		r.next = max(r.next, s.closing)
	}
}

// applyCount marks the in-flight contributions that the Count decision d includes in the open round.
func (s *Session) applyCount(d *ledger.Decision) {
	me := s.member()
	for _, c := range s.flight {
		c.counted = c.counted || c.Step == d.Step && d.Member(c.Rank) == me
	}
}

// applyClose handles the decision d that commits a step.
func (s *Session) applyClose(d *ledger.Decision) {
	was := s.closing
	s.commitStep(d.Step)
	s.applyOutcomes(d, was)
	for _, r := range s.ranks {
		s.skip(r)
	}
}

// commitStep records that a decision has committed the given step.
func (s *Session) commitStep(step uint64) { s.closing = step + 1 }

// applyOutcomes marks each contribution in flight as counted, moves it to the next step, or marks it as late, as the
// commit decision d says. was is the first step that had not committed before d.
func (s *Session) applyOutcomes(d *ledger.Decision, was uint64) {
	me := s.member()
	for _, c := range s.flight {
		if c.Step < was {
			continue
		}
		if c.Step < d.Step {
			c.counted = false // the round that had counted it may have been aborted
		}
		switch (round.Contribution{By: me, Rank: c.Rank, Step: c.Step, Asked: c.first}).Outcome(d, s.led.Round) {
		case round.Counted:
			c.counted = true
		case round.Replaced:
			c.late = true
		case round.Missed:
			if s.stillCounts(c.Version) && !s.begun(c.Rank, s.closing) {
				s.moveUp(c)
			} else {
				c.late = true
			}
		}
	}
}

// begun reports whether the application has started or finished computing step for rank. This can happen early, because
// parameters may arrive before the decision that commits the previous step.
func (s *Session) begun(rank int, step uint64) bool {
	r := s.ranks[rank]
	return r != nil && (r.next > step || r.next == step && r.issued)
}

// stillCounts reports whether a late contribution computed on version is recent enough to count in the open step.
func (s *Session) stillCounts(version uint64) bool {
	return round.InTime(version, s.closing, s.plan.Lag) && s.closing < s.plan.Steps && !(s.led.Stopped && s.closing >= s.led.StopAt)
}

// Wants reports whether rank's contribution to w can still count, as far as the session knows. Call it before a long
// computation.
func (s *Session) Wants(w *Work, rank int) bool {
	return s.issuedFor(rank, w.Step) != nil && (s.closing <= w.Step || s.stillCounts(w.Version))
}

// moveUp reassigns the late contribution c to the open step and schedules all of its chunks to be sent again.
func (s *Session) moveUp(c *contribution) {
	s.buffers.move(c.Rank, c.Step, s.closing)
	c.Step = s.closing
	for ci := range c.state {
		s.resend(c, ci)
	}
	if r := s.ranks[c.Rank]; r != nil {
		r.continueAt(max(r.next, c.Step+1), r.own)
	}
	if s.plan.RankState {
		s.sendState(&c.Contribution)
	}
}

// catchUp reassigns c to the open step if its own step has already committed and the job accepts late contributions. It
// reports whether c can still count.
func (s *Session) catchUp(c *Contribution) bool {
	if s.plan.Lag == 0 || c.Step >= s.closing {
		return true // the shards will report it if it is late
	}
	c.Step = s.closing
	return s.stillCounts(c.Version)
}
