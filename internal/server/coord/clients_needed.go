package coord

import (
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// A round may take a site hours, so a round that cannot end without a site stays open for it. Another attempt would
// have to wait for the same site, and would discard the updates of all others.

// siteFailure is a site's latest report that its training has failed.
type siteFailure struct {
	wire.Failure
	by    ledger.Member
	rank  int
	round ledger.CheckpointID
	since time.Duration // when the site first failed in this attempt
}

// awaitsLost reports whether the open round lacks its quorum, and stays open until its lost sites return. x may be nil.
func (x *clients) awaitsLost(now time.Duration) bool {
	if x == nil || !x.led.Open {
		return false
	}
	members := x.rounds.members
	if members.Due(now) != round.Fails || members.TooManyFailed() || members.Expired(now) {
		return false
	}
	returning := false
	for rank, number := range x.led.Round.Clients {
		if members.Lost(rank) && x.removed(rank) {
			return false
		}
		returning = returning || members.Lost(rank) && x.connected(number) != nil
	}
	return returning || x.tooFew()
}

// handleFailing handles a site's report that its training has failed. The site tries again unless it is told that the
// round can end without it. x may be nil.
func (x *clients) handleFailing(m *wire.Message, now time.Duration) {
	f := siteFailure{Failure: wire.FailureOf(&m.Header), by: sender(m), rank: int(m.Rank),
		round: ledger.CheckpointID{Timeline: m.Timeline, Step: m.Step}}
	if x == nil || !x.isCurrent(f) {
		return
	}
	if !measure.ValidName(f.Reason) {
		f.Reason = watch.Failed
	}
	was := x.failures[m.Worker]
	repeated := x.isCurrent(was)
	f.since = now - f.Lasted
	if repeated {
		f.since = was.since
	}
	if x.failures == nil {
		x.failures = map[string]siteFailure{}
	}
	x.failures[m.Worker] = f
	switch {
	case f.Reason == round.KeepsState && x.cfg.Privacy != nil: // The round stays open, so it is not charged.
		x.requestHalt(fmt.Sprintf("site %s %s, and the privacy budget does not cover a state that clients keep between rounds: "+
			"remove it from the client's code, then resume the job and restart the sites", m.Worker, f.Reason))
	case x.able() >= x.cfg.Registration.Needed:
		h := x.header(wire.Failing)
		h.Step = m.Step
		wire.Failure{Try: f.Try}.Put(&h)
		x.output(Out{Kind: ToWorker, Worker: m.Worker, H: h})
	case f.Lasted >= round.RetryPatience:
		x.requestHalt(fmt.Sprintf("round %d cannot end without site %s, whose training has failed for %v (%s): "+
			"read the log there, then resume the job and restart the sites",
			m.Step+1, m.Worker, f.Lasted.Round(time.Second), f.Reason))
	case !repeated:
		x.note("site %s has failed to train (%s), and tries again: round %d needs it", m.Worker, f.Reason, m.Step+1)
	}
}

// isCurrent reports whether the open round still waits for the process that has reported f.
func (x *clients) isCurrent(f siteFailure) bool {
	holder, assigned := x.led.Member(f.rank)
	open := x.led.IsOpenAttempt(f.round.Timeline, f.round.Step, f.Try)
	return open && assigned && holder == f.by && !x.rounds.members.Counts(f.rank)
}

// able returns the number of sites that have delivered an update to the open round, or are connected and have not failed.
func (x *clients) able() (n int) {
	delivered := map[int]bool{} // by client number; false for a site that has answered without an update
	for rank, number := range x.led.Round.Clients {
		if x.rounds.members.Counts(rank) {
			delivered[number] = x.rounds.members.Failure(rank) == ""
		}
	}
	for number, name := range x.led.Clients {
		able, answered := delivered[number]
		if !answered {
			able = x.connected(number) != nil && !x.isCurrent(x.failures[name])
		}
		if able {
			n++
		}
	}
	return n
}

// forFailing returns the wait for the sites that try the open round again, or nil if there are none.
func (x *clients) forFailing(now time.Duration) *watch.Wait {
	w := &watch.Wait{Kind: watch.ForWorker}
	var described []string
	for number, name := range x.led.Clients {
		if f := x.failures[name]; x.isCurrent(f) && x.connected(number) != nil {
			w.Names = append(w.Names, name)
			w.Seconds = max(w.Seconds, (now - f.since).Seconds())
			described = append(described, fmt.Sprintf("%s (%s)", name, f.Reason))
		}
	}
	if len(described) == 0 || x.able() >= x.cfg.Registration.Needed {
		return nil
	}
	w.Text = watch.List(described)
	w.Hint = fmt.Sprintf("Training has failed there and is tried again, because round %d needs the update. "+
		"Read the log there; the job halts after %.0f minutes of failures.", x.led.Next+1, round.RetryPatience.Minutes())
	return w
}
