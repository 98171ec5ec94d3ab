package client

import (
	"maps"
	"slices"
	"time"

	"tributary/comm/wire"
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

// issue records that the application computes the rank's next step.
func (r *rankState) issue() { r.issued = true }

// withdraw takes the rank's next step back from the application, whose push is then refused.
func (r *rankState) withdraw() { r.issued = false }

// forgetStep makes the session ask the shards for the rank's next step again.
func (r *rankState) forgetStep() { r.known = false }

// continueAt sets the rank's next step. own says whether the application has computed all of the step before it.
func (r *rankState) continueAt(step uint64, own bool) {
	r.next = step
	r.own = own
}

// locate sets the rank's next step after all shards have said what they need.
func (r *rankState) locate(step uint64) {
	r.known = true
	r.continueAt(step, r.own && step == r.next)
}

// isAssigned reports whether the current rank assignment gives rank to this process.
func (s *Session) isAssigned(rank int) bool {
	m, ok := s.led.Member(rank)
	return ok && m == s.member() && s.led.In(rank) && s.taken(rank)
}

// hasNewClient reports whether a round has given r's rank to another federated client.
func (s *Session) hasNewClient(r *rankState) bool {
	return s.plan.Clients > 0 && r.since != s.led.Since[r.rank]
}

// addRank begins to serve a rank, unless the session does so already.
func (s *Session) addRank(rank int) {
	if s.ranks[rank] == nil {
		s.ranks[rank] = s.newRank(rank)
	}
}

// removeRank stops serving a rank that has moved to another worker or client.
func (s *Session) removeRank(rank int) {
	delete(s.ranks, rank)
	maps.DeleteFunc(s.loaded, func(k stateKey, _ loadedState) bool { return k.rank == rank })
}

// resetRanks forgets all ranks for a timeline that begins at step base.
func (s *Session) resetRanks(base uint64) {
	clear(s.ranks)
	clear(s.loaded)
	s.closing = base
	s.servesFrom = noRanks
}

// noteServing records that the session serves a rank in the given step.
func (s *Session) noteServing(step uint64) { s.servesFrom = min(s.servesFrom, step) }

// noteIfIdle records a break in the session's service if it has no rank.
func (s *Session) noteIfIdle() {
	if len(s.ranks) == 0 {
		s.servesFrom = noRanks
	}
}

// isDue reports whether r has a next step that the application has not taken.
func (s *Session) isDue(r *rankState) bool { return r.known && !r.issued && r.next < s.plan.Steps }

// issuedFor returns the state of rank if the application is computing the given step of it, and nil otherwise.
func (s *Session) issuedFor(rank int, step uint64) *rankState {
	if r := s.ranks[rank]; r != nil && r.issued && r.next == step {
		return r
	}
	return nil
}

// forgetSteps makes the session ask the shards for the next step of every rank again.
func (s *Session) forgetSteps() {
	for _, r := range s.ranks {
		r.forgetStep()
	}
}

// expireQueries makes askWhere repeat its unanswered queries at once.
func (s *Session) expireQueries() {
	for _, r := range s.ranks {
		r.asked = s.now - s.cfg.Retry
	}
}

func (s *Session) sortedRanks() []*rankState {
	all := make([]*rankState, 0, len(s.ranks))
	for _, r := range s.ranks {
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b *rankState) int { return a.rank - b.rank })
	return all
}

// askWhere asks all shards for the next step of each newly assigned rank.
func (s *Session) askWhere() {
	for _, r := range s.sortedRanks() {
		if r.known || r.heard != nil && s.now-r.asked < s.cfg.Retry {
			continue
		}
		if r.heard == nil || r.left == 0 {
			r.heard = make([]bool, len(s.ranges))
			r.needs = make([]uint64, len(s.ranges))
			r.left = len(s.ranges)
			r.seq = s.nextSeq()
			r.prefixes = true
		}
		r.asked = s.now
		for k := range s.ranges {
			if !r.heard[k] {
				h := s.header(wire.Where)
				h.Rank, h.Seq = uint32(r.rank), r.seq
				s.toShard(k, h, nil)
			}
		}
	}
}

// collectHere records a shard's reply to askWhere. It returns the rank if all shards have now replied, and else nil.
func (s *Session) collectHere(m *wire.Message) *rankState {
	r := s.ranks[int(m.Rank)]
	if r == nil || r.known || m.Seq != r.seq || m.View < r.since || r.heard[m.Shard] {
		return nil // the reply may be for an earlier process with this name
	}
	r.heard[m.Shard] = true
	r.needs[m.Shard] = m.Step
	r.prefixes = r.prefixes && wire.AbilitiesOf(&m.Header).Prefixes
	r.left--
	if r.left > 0 {
		return nil
	}
	return r
}
