package coord

import (
	"fmt"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/internal/server/roster"
)

// stopKind says what a stop is for, and so what follows its checkpoint.
type stopKind uint8

const (
	stopToStay            stopKind = iota // The job stays stopped until it is resumed.
	stopToFinish                          // The job finishes before its last step.
	stopToFinishElsewhere                 // The job moves first, so that its slow ranks can make their steps.
	stopToMove                            // The job resumes on other servers, or with another number of shards.
	stopToRepair                          // The job resumes with new backups.
	stopToHalt                            // The job halts, because its embedding tables are full.
	stopToSave                            // The job resumes as it is, because it only needs the checkpoint.
	stopToSpread                          // The job resumes with shards on a server that has returned.
)

// isPatient reports whether no user waits for such a stop, so that it can wait for a long step.
func (k stopKind) isPatient() bool { return k == stopToRepair || k == stopToSave || k == stopToSpread }

// moves reports whether such a stop is decided as a move, which the job's workers wait out.
func (k stopKind) moves() bool { return k != stopToStay && k != stopToFinish }

// finishes reports whether a worker has asked for such a stop in order to end the training.
func (k stopKind) finishes() bool { return k == stopToFinish || k == stopToFinishElsewhere }

// finishReason is the reason of a stop that [Coordinator.RequestFinish] has requested.
const finishReason = "a worker ends the training"

// repairReason is the reason of the stop with which a repair begins.
const repairReason = watch.Repairing

// saveReason is the reason of a move that only takes the checkpoint of checkpoint.after.
const saveReason = "checkpoint.after has passed"

// spreadReason is the reason of a move that [Coordinator.RequestRebalanceAfterStep] has requested.
const spreadReason = "a further server takes shards"

// decidedKind returns the kind of the stop that the decisions record. Stored records tell the kinds of moves apart only
// by their reasons, and no other function interprets those texts.
func (st *stopping) decidedKind() stopKind {
	switch led := &st.led; {
	case led.Final && led.Moving:
		return stopToFinishElsewhere
	case led.Final:
		return stopToFinish
	case !led.Moving:
		return stopToStay
	case led.Reason == repairReason:
		return stopToRepair
	case led.Reason == saveReason:
		return stopToSave
	case led.Reason == spreadReason:
		return stopToSpread
	case protocol.Full(&led.State) || st.cfg.IsFullReason(led.Reason):
		return stopToHalt
	}
	return stopToMove
}

// currentKind returns the kind of the requested stop, or else of the decided one. Without either it returns stopToStay.
func (st *stopping) currentKind() stopKind {
	if st.wanted {
		return st.kind
	}
	return st.decidedKind()
}

// requestStay takes an operator's request to stop. It reports whether a decision may be due without further promises.
func (st *stopping) requestStay(why string, now time.Duration) bool {
	st.asked = true
	switch {
	case st.moving(): // Cancel the automatic resume. The step and its promises remain.
		if !st.wanted {
			st.at = st.led.StopAt
		}
		st.wanted = true
		st.kind = stopToStay
		st.why = why
		return true
	case st.underway():
		return false
	case st.led.Timeline == 0:
		st.request(stopRequest{kind: stopToStay, why: why})
		return true
	}
	st.requestSoon(stopToStay, why, now)
	return false
}

// requestFinish implements [Coordinator.RequestFinish].
func (st *stopping) requestFinish(updates uint64, now time.Duration) {
	st.noteAwaited()
	if !st.trains() {
		return
	}
	at := max(min(updates, st.cfg.Steps)*st.cfg.Phases, st.led.Next, st.shards.reached())
	st.request(stopRequest{kind: stopToFinish, why: finishReason, at: at})
	st.askHold(now)
}

// moveAway requests a stop for a move if the job is running and a server that owns shards is leaving.
func (st *stopping) moveAway(now time.Duration) {
	if !st.trains() {
		return
	}
	leaving := st.placement.movingOwners(roster.Leaving, now)
	if len(leaving) > 0 && (st.placement.canMove(now) || st.placement.stranded(now)) {
		st.requestSoon(stopToMove, areNamed(leaving)+" leaving", now)
	}
}

// needsRepair reports whether the job is active, wants backups, and has a shard without one.
func (st *stopping) needsRepair() bool {
	return st.cfg.Backups && st.active() && len(st.placement.unprotected()) > 0
}

// requestRepair requests a move that gives shards new backups. A move that is already underway does that, too.
func (st *stopping) requestRepair(now time.Duration) {
	if !st.underway() {
		st.requestSoon(stopToRepair, repairReason, now)
	}
}

// requestToSave requests a move that only takes a checkpoint, if the job has unsaved steps and is not about to end.
func (st *stopping) requestToSave(now time.Duration) {
	endsAnyway := st.roundUp(st.shards.reached()+1) >= st.cfg.Steps
	if st.shards.lowest() > st.led.SavedSteps() && !endsAnyway {
		st.requestSoon(stopToSave, saveReason, now)
	}
}

// requestAtBudget starts to stop a job whose budget does not pay for its next round. It halts a private job whose
// coordinator was given no key.
func (st *stopping) requestAtBudget(now time.Duration) {
	led := &st.led
	if st.cfg.Privacy == nil || !st.active() || led.Stopped || led.Next >= st.cfg.Steps {
		return
	}
	switch {
	case st.cfg.Secret == privacy.Key{}:
		st.requestHalt("the coordinator of this private job has no secret from which to sample clients")
	case led.Next >= st.lastStep() && !st.wanted:
		st.requestSoon(stopToStay, fmt.Sprintf("the privacy budget is spent: %d rounds were charged, of which rollbacks undid %d",
			led.Spent.Charged(), led.Spent.Charged()-min(led.Spent.Charged(), led.Next)), now)
	}
}

// A job whose embedding tables are full halts without losing a step. It first stops with a checkpoint, as it does for a
// move, so that its workers do not take the stop for the end of their work. The halt then takes the place of the move.

// requestWhenFull requests that stop once all shards have reached the lowest step at which one of them asks for it. No
// shard can pass that step, so it depends neither on timing nor on the number of shards.
func (st *stopping) requestWhenFull(now time.Duration) {
	if len(st.cfg.Tables()) == 0 || !st.active() {
		return
	}
	at := uint64(protocol.Latest)
	for i := range st.shards.all {
		if s := &st.shards.all[i]; s.tablesFull > 0 {
			at = min(at, s.tablesFull-1)
		}
	}
	for i := range st.shards.all {
		if st.shards.all[i].lo < at {
			return
		}
	}
	if st.underway() {
		st.noteAwaited()
		return
	}
	st.request(stopRequest{kind: stopToHalt, why: st.cfg.FullReason(), at: max(st.shards.reached(), st.led.Next)})
	st.askHold(now)
}

// dueFullHalt returns the decision that halts a job which has stopped because its tables are full, or nil.
func (st *stopping) dueFullHalt() *ledger.Decision {
	if !st.led.AtStop() || st.decidedKind() != stopToHalt || st.led.SavedSteps() >= st.cfg.Steps {
		return nil
	}
	reason := st.led.Reason
	if e := st.shards.embeddings(); e != nil && st.cfg.IsFullReason(reason) { // The last steps may have added many rows.
		reason = st.cfg.FullReasonFor(e.Needed())
	}
	return &ledger.Decision{Kind: ledger.Halt, Reason: reason}
}
