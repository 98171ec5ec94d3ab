package client

import (
	"maps"
	"math"
	"slices"
	"time"

	"tributary/comm/wire"
)

// rankSet holds the ranks that the session serves, with their next steps and their application state.
type rankSet struct {
	*core
	stateLoads

	served     map[int]*rankState
	ordered    []*rankState // the result of sorted, or nil after a change of served
	idle       idleRanks
	nextQuery  time.Duration // askWhere has nothing to ask before this time
	closing    uint64        // the first step that no decision has committed
	servesFrom uint64        // the step since which it has served a rank without a break, or noRanks

	reassignment reassignment
}

// rankState is a rank that the session serves. Only its methods change known, next and issued.
type rankState struct {
	set    *rankSet
	rank   int
	since  uint64 // the assignment that gave the rank, or its current client, to this worker
	known  bool   // next is known
	next   uint64 // next step to compute
	needs  []uint64
	heard  []bool
	left   int
	seq    uint64
	asked  time.Duration
	wait   time.Duration // the delay before the unanswered queries are repeated
	probed sample        // the servers that got the last repetition
	issued bool          // the application is computing next
	own    bool          // this worker computed the step before next

	state wire.OfferedState // identifies the state sent with the last contribution
}

// move sets the fields by which the set counts its idle ranks.
func (r *rankState) move(known bool, next uint64, issued bool) {
	if r.known == known && r.next == next && r.issued == issued {
		return
	}
	r.set.idle.count(r, -1)
	r.known, r.next, r.issued = known, next, issued
	r.set.idle.count(r, 1)
}

// issue records that the application computes the rank's next step.
func (r *rankState) issue() { r.move(r.known, r.next, true) }

// withdraw takes the rank's next step back from the application, whose push is then refused.
func (r *rankState) withdraw() { r.move(r.known, r.next, false) }

// forgetStep makes the session ask the shards for the rank's next step again.
func (r *rankState) forgetStep() {
	r.move(false, r.next, r.issued)
	r.set.nextQuery = 0
}

// continueAt sets the rank's next step. own says whether the application has computed all of the step before it.
func (r *rankState) continueAt(step uint64, own bool) {
	r.move(r.known, step, r.issued)
	r.own = own
}

// locate sets the rank's next step after all shards have said what they need.
func (r *rankState) locate(step uint64) {
	r.move(true, r.next, r.issued)
	r.continueAt(step, r.own && step == r.next)
}

// isAssigned reports whether the current rank assignment gives rank to this process.
func (rs *rankSet) isAssigned(rank int) bool {
	m, ok := rs.led.Member(rank)
	return ok && m == rs.member() && rs.led.In(rank) && rs.taken(rank)
}

// beginsAnew reports whether a round has given r's rank to another federated client, or a new rank assignment starts the
// open step of large nodes again.
func (rs *rankSet) beginsAnew(r *rankState) bool {
	return (rs.plan.Clients > 0 || rs.plan.Anew) && (r.rank >= len(rs.led.Since) || r.since != rs.led.Since[r.rank])
}

// add begins to serve a rank, unless the session does so already.
func (rs *rankSet) add(rank int) {
	if rs.served[rank] == nil {
		rs.served[rank] = rs.newRank(rank)
		rs.idle.count(rs.served[rank], 1)
		rs.ordered, rs.nextQuery = nil, 0
	}
}

// remove stops serving a rank that has moved to another worker or client.
func (rs *rankSet) remove(rank int) {
	rs.idle.count(rs.served[rank], -1)
	delete(rs.served, rank)
	rs.ordered = nil
	rs.dropLoads(func(k stateKey) bool { return k.rank == rank })
}

// reset forgets all ranks for a timeline that begins at step base.
func (rs *rankSet) reset(base uint64) {
	clear(rs.served)
	rs.ordered, rs.idle = nil, idleRanks{}
	rs.dropLoads(func(stateKey) bool { return true })
	rs.closing = base
	rs.servesFrom = noRanks
}

// noteServing records that the session serves a rank in the given step.
func (rs *rankSet) noteServing(step uint64) { rs.servesFrom = min(rs.servesFrom, step) }

// noteIfIdle records a break in the session's service if it has no rank.
func (rs *rankSet) noteIfIdle() {
	if len(rs.served) == 0 {
		rs.servesFrom = noRanks
	}
}

// isDue reports whether r has a next step that the application has not taken.
func (rs *rankSet) isDue(r *rankState) bool { return r.known && !r.issued && r.next < rs.plan.Steps }

// dueSteps returns the next steps of the ranks that are due, in ascending order.
func (rs *rankSet) dueSteps() []idleStep { return rs.idle.before(rs.plan.Steps) }

// issuedFor returns the state of rank if the application is computing the given step of it, and nil otherwise.
func (rs *rankSet) issuedFor(rank int, step uint64) *rankState {
	if r := rs.served[rank]; r != nil && r.issued && r.next == step {
		return r
	}
	return nil
}

// forgetSteps makes the session ask the shards for the next step of every rank again.
func (rs *rankSet) forgetSteps() {
	for _, r := range rs.served {
		r.forgetStep()
	}
}

// expireQueries makes askWhere repeat its unanswered queries at once.
func (rs *rankSet) expireQueries() {
	for _, r := range rs.served {
		r.wait = 0
	}
	rs.nextQuery = 0
}

// sorted returns the served ranks in ascending order. The caller must not change the slice.
func (rs *rankSet) sorted() []*rankState {
	if rs.ordered == nil && len(rs.served) > 0 {
		rs.ordered = slices.SortedFunc(maps.Values(rs.served), func(a, b *rankState) int { return a.rank - b.rank })
	}
	return rs.ordered
}

// askWhere asks all shards for the next step of each newly assigned rank. It repeats the query for one shard of each
// server. The delay grows slowly, because it adds to the time that shards take to load a checkpoint.
func (rs *rankSet) askWhere() {
	if rs.now < rs.nextQuery {
		return
	}
	rs.nextQuery = math.MaxInt64
	for _, r := range rs.sorted() {
		if r.known {
			continue
		}
		if r.heard == nil || rs.now-r.asked >= r.wait {
			rs.query(r)
		}
		rs.nextQuery = min(rs.nextQuery, r.asked+r.wait)
	}
}

// query begins or repeats the query for r's next step.
func (rs *rankSet) query(r *rankState) {
	first := r.heard == nil || r.left == 0
	if first {
		r.heard = make([]bool, len(rs.ranges))
		r.needs = make([]uint64, len(rs.ranges))
		r.left = len(rs.ranges)
		r.seq = rs.nextSeq()
		r.wait = 0
	}
	r.asked = rs.now
	r.wait = rs.waitAfter(r.wait)
	r.probed = sample{}
	for k := range rs.ranges {
		if !r.heard[k] && (first || r.probed.admits(rs.core, k)) {
			rs.sendWhere(r, k)
		}
	}
}

// waitAfter returns the delay that follows the last one, which is zero at first. A worker often hears of a job's start
// a moment before the shards listen. With one server a repetition is a single message, so the first delays are brief.
func (rs *rankSet) waitAfter(last time.Duration) time.Duration {
	usual := rs.usualWait()
	if last < usual && len(rs.led.Servers) == 1 {
		return min(max(usual/8, 2*last), usual)
	}
	return min(max(usual, last+last/8), maxBackoff*rs.cfg.Retry)
}

// usualWait returns the usual delay between two repetitions of askWhere. It grows with the servers, because these
// queries pass through the brokers until the direct connections exist.
func (rs *rankSet) usualWait() time.Duration {
	return rs.cfg.Retry * time.Duration(max(1, len(rs.led.Servers)/4))
}

func (rs *rankSet) sendWhere(r *rankState, shard int) {
	h := rs.header(wire.Where)
	h.Rank, h.Seq = uint32(r.rank), r.seq
	rs.toShard(shard, h, nil)
}

// collectHere records a shard's reply to askWhere. It returns the rank if all shards have now replied, and else nil.
func (rs *rankSet) collectHere(m *wire.Message) *rankState {
	r := rs.served[int(m.Rank)]
	if r == nil || r.known || m.Seq != r.seq || m.View < r.since || r.heard[m.Shard] {
		return nil // the reply may be for an earlier process with this name
	}
	r.heard[m.Shard] = true
	r.needs[m.Shard] = m.Step
	r.left--
	r.asked = rs.now                     // While answers arrive, a repetition would only delay the rest.
	r.wait = min(r.wait, rs.usualWait()) // The other shards are probably ready soon.
	rs.nextQuery = min(rs.nextQuery, r.asked+r.wait)
	for _, k := range r.probed.expand(rs.core, int(m.Shard)) {
		if !r.heard[k] {
			rs.sendWhere(r, k)
		}
	}
	if r.left > 0 {
		return nil
	}
	return r
}
