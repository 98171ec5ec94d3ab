package client

import (
	"context"
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
)

// reportFailureEvery is the interval at which a failing site repeats its report. A report may be lost, the coordinator
// may be new, and other sites may have arrived that can replace this one.
const reportFailureEvery = 500 * time.Millisecond

// retries is the state of a registered client whose training has failed in a round that may need its update.
type retries struct {
	*core
	enrolled *registration
	ranks    *rankSet

	round    ledger.CheckpointID // the timeline and the step in which the training has failed
	rank     int
	failures int // in one attempt at that round
	first    time.Duration
	report   wire.Failure // describes the latest failure
	reported time.Duration
	excused  bool // The coordinator has answered that the round can end without this site.
}

// Fail records that a registered client could not train for w, and returns the report to the coordinator. reason leaves
// the site, so it must not quote data. [Session.Retry] then says what to do.
func (s *Session) Fail(w *Work, reason string, now time.Duration) []Out {
	s.beginCall(now)
	s.retries.fail(w, reason)
	return s.outs
}

// Retry reports, after [Session.Fail], whether the application should train again for the same work, and how long it
// must still wait before that. The answer can change during the wait. If again is false, the application pushes a null
// contribution.
func (s *Session) Retry(now time.Duration) (wait time.Duration, again bool) {
	r := &s.retries
	if s.Err() != nil || !r.active() {
		return 0, false
	}
	wait = max(0, r.first+r.report.Lasted+round.RetryPause(r.failures)-now)
	return wait, wait > 0 || r.report.Lasted < round.RetryPatience // The last pause leaves time for the halt.
}

func (r *retries) fail(w *Work, reason string) {
	r.rank = w.Ranks[0]
	if !r.led.Open || r.ranks.issuedFor(r.rank, w.Step) == nil { // The attempt has ended meanwhile.
		r.failures = 0
		return
	}
	id, try := ledger.CheckpointID{Timeline: r.led.Timeline, Step: w.Step}, r.led.Round.Try
	if r.failures == 0 || id != r.round || try != r.report.Try {
		r.round = id
		r.failures = 0
		r.first = r.now
	}
	r.failures++
	r.excused = false
	r.report = wire.Failure{Try: try, Reason: reason, Lasted: r.now - r.first}
	if r.active() {
		r.send()
	}
}

// active reports whether the attempt in which the site has failed may still need its update.
func (r *retries) active() bool {
	if r.failures == 0 || r.excused || !r.led.IsOpenAttempt(r.round.Timeline, r.round.Step, r.report.Try) {
		return false
	}
	number, registered := r.enrolled.clientNumber()
	proven := registered && r.led.Study.HasContributed(number)                                   // Otherwise a mistake in its code is the likely cause.
	isAwaited := proven && r.plan.Registration.Needed > 0 || r.report.Reason == round.KeepsState // The latter waits for the halt.
	return isAwaited && r.ranks.issuedFor(r.rank, r.round.Step) != nil
}

func (r *retries) send() {
	h := r.header(wire.Failing)
	h.Rank, h.Step = uint32(r.rank), r.round.Step
	r.report.Put(&h)
	r.toCoord(h, nil)
	r.reported = r.now
}

func (r *retries) tick() {
	if r.active() && r.now-r.reported >= reportFailureEvery {
		r.send()
	}
}

// handleExcuse handles the coordinator's answer to a report.
func (r *retries) handleExcuse(m *wire.Message) {
	if r.led.IsOpenAttempt(m.Timeline, m.Step, wire.FailureOf(&m.Header).Try) {
		r.excused = true
	}
}

// AwaitRetry tells the job that a registered client could not train for work, for a reason that quotes no data. If the
// round cannot end without this client, AwaitRetry pauses and returns true, and the caller trains again without pulling.
// Otherwise the caller pushes a null contribution.
func (w *Worker) AwaitRetry(ctx context.Context, work *Work, reason string) (again bool) {
	if w.call(ctx, func() { w.send(w.ses.Fail(work, reason, w.now())) }) != nil {
		return false
	}
	paused := func() bool {
		var wait time.Duration
		wait, again = w.ses.Retry(w.now())
		w.timer.Took(work, w.now()) // Each try has the whole of timeouts.step.
		return wait == 0
	}
	describe := func() (text string, quiet bool) {
		return fmt.Sprintf("waiting to train round %d again, which cannot end without this site", work.Update), false
	}
	return w.waitAndTell(ctx, paused, w.opts.OnWait, describe) == nil && again
}
