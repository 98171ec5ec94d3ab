package coord

import (
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

// stopping is the part of a coordinator that brings a job to a checkpoint at which it stops, finishes or moves.
type stopping struct {
	*core
	store     *proposals
	shards    *shardReports
	placement *placement

	saveTime time.Duration // how long the latest checkpoint took; 0: unknown

	wanted bool // stopRequest is waiting for its decision
	stopRequest
	negotiation
	stopWait
}

// stopRequest is a stop that has not been decided yet.
type stopRequest struct {
	kind stopKind
	why  string // the reason that users read
	at   uint64 // the step before which the job is to stop
}

// stopWait is the wait for the checkpoint of a stop. It ends with the timeline.
type stopWait struct {
	since   time.Duration // when the job began to wait for the step of a decided stop; 0: it does not
	givenUp bool          // it no longer waits for its workers, and stops in place
	asked   bool          // an operator has asked for a stop
	awaited bool          // another stop, which is not patient, waits until this one has ended
	back    bool          // the operator has given up the steps since the latest checkpoint
	spread  spreadWait
}

// reset forgets the replies of the previous timeline's shards.
func (st *stopping) reset() {
	st.promises = make([]promise, len(st.shards.all))
	st.setBarrier(0)
}

// restore starts over from a stored record. A request stays unless it finishes the job, and the numbers of the
// holds keep increasing.
func (st *stopping) restore() {
	st.wanted = st.wanted && !st.kind.finishes()
	st.at = st.led.Base.Step
	st.negotiation = negotiation{hold: st.hold, promises: st.promises}
	st.stopWait = stopWait{}
}

// delay extends the wait for the step of a stop by the excused time.
func (st *stopping) delay(excused time.Duration) {
	if st.since != 0 {
		st.postpone(&st.since, excused)
	}
}

// request replaces the requested stop. The shards must promise its step again.
func (st *stopping) request(r stopRequest) {
	st.stopRequest = r
	st.wanted = true
	st.lead = 0
	st.voidPromises()
}

// requestSoon requests a stop at the first step that no shard is known to have begun, and asks for the promises.
func (st *stopping) requestSoon(kind stopKind, why string, now time.Duration) {
	at := max(st.at, st.shards.reached()+1)
	if st.notice(now) > 0 { // Only the open step is finished, although some chunks may have committed it.
		at = max(st.at, st.shards.reached(), st.shards.lowest()+1)
	}
	if st.cfg.Closing.Who == round.Decided {
		at = max(at, st.led.Next)
	}
	st.request(stopRequest{kind: kind, why: why, at: at})
	st.askHold(now)
}

// noteAwaited records that a request waits for the stop that is underway, if there is one. A patient stop then
// stops waiting for steps that may never come.
func (st *stopping) noteAwaited() { st.awaited = st.underway() }

// discard gives up the checkpoint that a stop or move is waiting for, if there is one.
func (st *stopping) discard() { st.back = st.saving() }

// reviewDiscard withdraws that request once the job no longer waits for the checkpoint.
func (st *stopping) reviewDiscard() { st.back = st.back && st.saving() }

// due returns the decision that stops the job once every shard has promised to stop at the target step, or nil.
func (st *stopping) due() *ledger.Decision {
	if st.stays() {
		return &ledger.Decision{Kind: ledger.Stop, Step: st.led.StopAt, Reason: st.why}
	}
	if st.wanted && st.givenUp && st.led.Stopped {
		return st.dueInPlace()
	}
	if !st.wanted || st.led.Stopped || st.led.Timeline > 0 && !st.allHeld() {
		return nil
	}
	return &ledger.Decision{Kind: ledger.Stop, Step: st.at, Reason: st.why, Move: st.kind.moves(), Final: st.kind.finishes()}
}

// dueFinish returns the decision that finishes a job whose last checkpoint is recorded, or nil.
func (st *stopping) dueFinish() *ledger.Decision {
	if at := st.led.SavedSteps(); at == st.cfg.Steps && at > 0 || st.led.Final && st.led.AtStop() {
		return &ledger.Decision{Kind: ledger.Finish, Step: at}
	}
	return nil
}

// applyBegin carries an undecided request to stay stopped over to the new timeline d, unless the job is being
// resumed or d stops it anyway. It drops any other request.
func (st *stopping) applyBegin(d *ledger.Decision, resumed bool) {
	st.wanted = st.wanted && st.kind == stopToStay && !resumed && !d.Paused
	st.at = d.Step
	st.lead = 0
	st.stopWait = stopWait{}
	st.resendHold()
}

// applyClose moves the target past the step that d closes, if d was in flight when the stop was requested.
func (st *stopping) applyClose(d *ledger.Decision) {
	if st.wanted && st.at <= d.Step {
		st.at = d.Step + 1
		st.resendHold()
		st.voidPromises()
	}
}

// applyStop clears the stop request that d fulfills. The request stays if d only moves the job and a permanent stop is
// wanted.
func (st *stopping) applyStop(d *ledger.Decision) {
	st.wanted = st.wanted && d.Move && !st.kind.moves()
}

// underway reports whether a stop has been requested or decided.
func (st *stopping) underway() bool { return st.wanted || st.led.Stopped }

// trains reports whether the job is running, and no stop or move is underway.
func (st *stopping) trains() bool { return st.active() && !st.underway() }

// saving reports whether the job is stopping or moving, and has not recorded the checkpoint for that yet.
func (st *stopping) saving() bool { return st.underway() && !st.led.AtStop() && st.active() }

// moving reports whether the job is stopping or stopped only in order to resume on other servers.
func (st *stopping) moving() bool { return st.currentKind().moves() }

// stays reports whether a job that has stopped for a move has since been asked to remain stopped.
func (st *stopping) stays() bool { return st.led.Moving && !st.moving() }

// ends reports whether the job will finish or stop before step t closes.
func (st *stopping) ends(t uint64) bool {
	return t >= min(st.cfg.Steps, st.lastStep()) || st.led.Stopped && t >= st.led.StopAt || st.wanted && t >= st.at
}

func (st *stopping) jobState() watch.State {
	switch {
	case st.led.Halted:
		return watch.Halted
	case st.led.Finished:
		return watch.Finished
	case st.moving():
		return watch.Running
	case st.led.AtStop() && !st.led.Moving && st.dueFinish() == nil:
		return watch.Stopped
	case st.underway():
		return watch.Stopping
	case st.led.Timeline == 0:
		return watch.Waiting
	}
	return watch.Running
}
