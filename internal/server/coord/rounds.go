package coord

import (
	"cmp"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/round"
)

// roundState is the part of a coordinator that counts the contributions to steps which are closed by decision.
type roundState struct {
	*core
	workers *workerSet
	shards  *shardReports
	stop    *stopping

	members *round.Members // the participants of the next step that is closed by decision
}

// restore starts over from a stored record, which is nil if nothing has been decided.
func (rs *roundState) restore(rec *ledger.Record) {
	expected := cmp.Or(rec, &ledger.Record{}).Expected
	rs.members = round.NewMembers(rs.cfg.Patience, rs.cfg.Cohorts, rs.cfg.Ranks, &rs.led.State, expected, rs.awake)
}

// forgetTimes discards what replaying another coordinator's decision has measured.
func (rs *roundState) forgetTimes() { rs.members.Forget() }

// delay extends the deadline of the open step by the excused time.
func (rs *roundState) delay(excused time.Duration) { rs.members.Delay(excused) }

// apply tells the straggler policy about decision d. was is the state before it.
func (rs *roundState) apply(d *ledger.Decision, was *ledger.State) {
	rs.members.Decided(d, was, rs.awake)
	if d.Kind == ledger.Open || d.Kind == ledger.Close {
		rs.replayStaged()
	}
}

// replayStaged counts toward the quorum the contributions that were staged before the step opened: late ones and, with
// staleness, early ones.
func (rs *roundState) replayStaged() {
	for rank := range rs.cfg.Ranks {
		rs.handleArrived(rank, rs.awake)
	}
}

// handleArrived counts rank's contribution toward the quorum of the open step, if every shard has received all of it from the
// rank's current worker. A federated client that has answered without an update does not count.
func (rs *roundState) handleArrived(rank int, now time.Duration) {
	if !rs.members.IsOpen() {
		return
	}
	at := stagedAt{rank, rs.led.Next}
	m, ok := rs.led.Member(rank)
	for i := range rs.shards.all {
		if !ok || !rs.led.In(rank) || rs.shards.all[i].staged[at].by != m {
			return
		}
	}
	why := rs.shards.all[0].staged[at].failure()
	if why == "" || !rs.members.Draws() {
		rs.members.Arrive(rank, now)
		return
	}
	rs.members.Fail(rank, why, now)
	if why == round.TooManyExamples {
		rs.haltForExamples(m.Worker)
	}
}

// markLost stops waiting for the client at rank in the open round.
func (rs *roundState) markLost(rank int) { rs.members.Lose(rank) }

// markBack waits again for a client that was lost, and counts its update if the shards have it.
func (rs *roundState) markBack(rank int, now time.Duration) {
	rs.members.Ask(rank, now)
	rs.handleArrived(rank, now)
}

// allHere reports whether every shard and live worker has sent a message since the round's deadline, which means that
// the round timed out because of its clients. Otherwise the round waits until the silent process returns or counts as
// lost. A silent registered client is itself the cause, so the round does not wait for it.
func (rs *roundState) allHere() bool {
	up, _ := rs.members.At()
	return !slices.ContainsFunc(rs.shards.all, func(s shardInfo) bool { return s.seen < up }) &&
		(rs.cfg.HasRegisteredClients() || !slices.ContainsFunc(rs.workers.order, func(w *worker) bool { return w.alive && w.seen < up }))
}

// dueCount returns a decision that lets the shards accumulate the updates received so far, or nil. It applies to jobs
// whose rounds do not fit into memory, and frees room for further uploads.
func (rs *roundState) dueCount() *ledger.Decision {
	if rs.cfg.Tickets == 0 || !rs.led.Open || rs.stop.ends(rs.led.Next) {
		return nil
	}
	return rs.members.Count(rs.shards.pulled)
}

// privateOpening returns a draft of the decision that opens a round with a Poisson sample of all clients. Absent clients
// are removed from the sample and not replaced. It returns nil if the coordinator has no key.
func (rs *roundState) privateOpening(absent map[int]bool) *ledger.Decision {
	if rs.cfg.Secret == (privacy.Key{}) {
		return nil
	}
	sample := rs.cfg.Privacy.Sample(rs.cfg.Secret.ForTimeline(rs.led.Timeline), rs.led.Next+1)
	return rs.members.PrivateOpening(slices.DeleteFunc(sample, func(client int) bool { return absent[client] }))
}

// duePrivateOpen returns the decision that opens a private round whose clients any of the live workers can train.
func (rs *roundState) duePrivateOpen(alive []ledger.Member) *ledger.Decision {
	d := rs.privateOpening(nil)
	if d != nil {
		d.Ranks, d.Out = rs.workers.withUnused(AssignRound(d.Step, make([]ledger.Member, len(d.Round.Clients)), alive, d.Round.Lags), nil)
	}
	return d
}
