package client

import (
	"maps"
	"time"

	"tributary/comm/wire"
	"tributary/ledger"
	"tributary/protocol"
)

type rankState struct {
	rank   int
	since  uint64 // the assignment that gave the rank, or its current client, to this worker
	known  bool   // next is known
	next   uint64 // next step to compute
	needs  []uint64
	heard  []bool
	left   int
	seq    uint64
	asked  time.Duration
	issued bool // the application is computing next
	own    bool // this worker computed the step before next

	prefixes bool // all shards that have replied take prefixes of contributions

	state protocol.StateID // identifies the state sent with the last contribution
}

// applyAssignment adds and removes ranks so that the session serves those that the current rank assignment gives it.
func (s *Session) applyAssignment() {
	if s.plan == nil || s.inc == 0 || s.learner != nil {
		return
	}
	me := ledger.Member{Worker: s.cfg.Worker, Incarnation: s.inc}
	for rank := range s.plan.Ranks {
		m, ok := s.led.Member(rank)
		mine := ok && m == me && s.led.In(rank) && s.taken(rank)
		r := s.ranks[rank]
		if r != nil && (!mine || s.plan.Clients > 0 && r.since != s.led.Since[rank]) {
			s.loseRank(rank)
			r = nil
		}
		if mine && r == nil {
			s.ranks[rank] = s.newRank(rank)
		}
	}
	if len(s.ranks) == 0 {
		s.servesFrom = noRanks
	}
}

// loseRank stops serving a rank that has moved to another worker or client. It discards the rank's contributions,
// except those that a decision has already counted.
func (s *Session) loseRank(rank int) {
	delete(s.ranks, rank)
	delete(s.feedback, rank)
	maps.DeleteFunc(s.loaded, func(k stateKey, _ loadedState) bool { return k.rank == rank })
	s.settle(func(c *contribution) (bool, error) {
		if c.Rank != rank || c.counted {
			return false, nil
		}
		return false, s.notMine(c, "another worker serves the rank")
	})
}

// here collects the shards' replies to askWhere. Once all have replied, it sets the rank's next step.
func (s *Session) here(m *wire.Message) {
	r := s.ranks[int(m.Rank)]
	if r == nil || r.known || m.Seq != r.seq || m.View < r.since || r.heard[m.Shard] {
		return // the reply may be for an earlier process with this name
	}
	r.heard[m.Shard], r.needs[m.Shard] = true, m.Step
	r.prefixes = r.prefixes && wire.AbilitiesOf(&m.Header).Prefixes
	r.left--
	if r.left > 0 {
		return
	}
	next := r.needs[0]
	for _, n := range r.needs {
		next = min(next, n)
	}
	was := r.next
	r.known, r.next = true, next
	// Steps that every shard has need not be sent again. They may only be staged so far, except in an asynchronous job,
	// where the reply means that they are applied.
	have := safe
	if s.async() {
		have = done
	}
	for _, c := range s.flight {
		for ci := range c.state {
			if c.Rank == r.rank && c.Step < next {
				s.mark(c, ci, have)
			}
		}
	}
	for _, c := range s.flight {
		if c.Rank == r.rank {
			r.next = max(r.next, c.Step+1)
		}
	}
	r.own = r.own && r.next == was
}
