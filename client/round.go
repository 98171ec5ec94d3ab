package client

import (
	"tributary/ledger"
	"tributary/round"
)

// client is the one that takes a rank in the newest round; without rounds it is the rank.
func (s *Session) client(rank int) int {
	if s.plan.Clients == 0 {
		return rank
	}
	return s.led.Round.Client(rank)
}

// taken reports whether there is a client in a rank's place.
func (s *Session) taken(rank int) bool {
	client := s.client(rank)
	return client >= 0 && (s.plan.Clients == 0 || client < s.plan.Clients)
}

// keeper is the shard that keeps the state which belongs to a rank.
func (s *Session) keeper(rank int) int { return s.led.State.Keeper(rank, len(s.ranges)) }

// newRank begins the care for a rank. Where it stands only shards know, but for the client
// of a round.
func (s *Session) newRank(rank int) *rankState {
	if s.plan.Clients == 0 {
		return &rankState{rank: rank, since: s.led.Since[rank]}
	}
	return &rankState{rank: rank, since: s.led.Since[rank], known: true, next: s.led.Round.Step}
}

// asked reports whether r has something to compute at all: in a job with rounds only in the
// open one. Where late contributions count, what it pushed last may be one to the next
// step: parameters can come before the decision that says so.
func (s *Session) asked(r *rankState) bool {
	if s.plan.Clients > 0 {
		_, counts := s.led.Counts(r.rank) // another worker did it
		return s.led.Open && r.next == s.led.Round.Step && !counts
	}
	return s.plan.Lag == 0 || r.next <= s.closing+uint64(s.plan.Staleness)
}

// first is the lowest rank that the newest step is asked of: in a round some may still
// be at work for an earlier one.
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
			return m == ledger.Member{Worker: s.cfg.Worker, Incarnation: s.inc}
		}
	}
	return false
}

// skip leaves out steps that closed without r before it began to compute them.
func (s *Session) skip(r *rankState) {
	if s.plan.Shrink && r.known && !r.issued {
		r.next = max(r.next, s.closing)
	}
}

// counts learns whose contributions are in the open round in any case.
func (s *Session) counts(d *ledger.Decision) {
	me := ledger.Member{Worker: s.cfg.Worker, Incarnation: s.inc}
	for _, c := range s.flight {
		c.counted = c.counted || c.Step == d.Step && d.Member(c.Rank) == me
	}
}

// closed learns with which members a step closes. A rank that is not among them counts in the next one, or
// not at all.
func (s *Session) closed(d *ledger.Decision) {
	was := s.closing
	s.closing = d.Step + 1
	me := ledger.Member{Worker: s.cfg.Worker, Incarnation: s.inc}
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
	for _, r := range s.ranks {
		s.skip(r)
	}
}

// begun reports whether the application has begun to compute a step for a rank, or has done
// so: parameters may come before the decision that closes the step before.
func (s *Session) begun(rank int, step uint64) bool {
	r := s.ranks[rank]
	return r != nil && (r.next > step || r.next == step && r.issued)
}

// stillCounts reports whether what was computed on a version counts in the step that is open
// now, though it was meant for an earlier one.
func (s *Session) stillCounts(version uint64) bool {
	return round.InTime(version, s.closing, s.plan.Lag) && s.closing < s.plan.Steps && !(s.led.Stopped && s.closing >= s.led.StopAt)
}

// Wants reports whether what rank contributes to w can still count, as far as is known: a worker that
// computes for long asks before.
func (s *Session) Wants(w *Work, rank int) bool {
	r := s.ranks[rank]
	return r != nil && r.issued && r.next == w.Step && (s.closing <= w.Step || s.stillCounts(w.Version))
}

// moveUp makes c a contribution to the step that is open now, to which it is pushed again.
func (s *Session) moveUp(c *contribution) {
	s.buffers.move(c.Rank, c.Step, s.closing)
	c.Step = s.closing
	for ci := range c.state {
		s.resend(c, ci)
	}
	if r := s.ranks[c.Rank]; r != nil {
		r.next = max(r.next, c.Step+1)
	}
	if s.plan.RankState {
		s.sendState(c)
	}
}

// catchUp makes c, which was computed for a step that has closed meanwhile, a contribution
// to the one that is open now. It reports whether it still counts.
func (s *Session) catchUp(c *Contribution) bool {
	if s.plan.Lag == 0 || c.Step >= s.closing {
		return true // if it is late shards say so
	}
	c.Step = s.closing
	return s.stillCounts(c.Version)
}
