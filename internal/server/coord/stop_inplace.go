package coord

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/round"
	"tributary/internal/server/roster"
)

// A stop is first decided for a step that is still ahead. If the workers do not reach that step, a second decision stops
// the job in place: the shards save what they have, so that no committed step is lost (shard/inplace.go).

const (
	// stopPatience is how long a stopping job waits for a step of workers that are alive.
	stopPatience = 5 * time.Second
	// repairPatience is how long a patient stop waits while a shard lacks its backup. A worker that takes longer hangs.
	repairPatience = 30 * time.Minute
	// longestSettling bounds how long a new coordinator waits for heartbeats before it takes workers for absent. With the
	// timeout of DiLoCo learners, that wait would take minutes.
	longestSettling = 4 * time.Second
)

// requestInPlace asks the shards to stop where they are, once a stopping job has given up on its workers. deserted is true
// if the next step needs a worker that is absent.
func (st *stopping) requestInPlace(deserted bool, now time.Duration) {
	led := &st.led
	if !led.Stopped || !st.saving() {
		st.since = 0
	} else if st.since == 0 || st.store.isLate() { // Without the store, no worker can return and no step can be decided.
		st.since = max(now, 1)
	}
	st.givenUp = st.since != 0 && (deserted || st.givesUp(now))
	at := st.placeOfStop()
	arrived := led.StoppedInPlace() || st.shards.lowest() >= min(led.StopAt, st.cfg.Steps)
	switch {
	case st.stays():
	case !st.givenUp || arrived:
		st.wanted = st.wanted && !led.Stopped
	case !st.wanted || st.at != at:
		kind := st.decidedKind()
		if st.finishesElsewhere() {
			kind = stopToFinishElsewhere
		}
		st.request(stopRequest{kind: kind, why: led.Reason, at: at})
		st.hold.step = protocol.Latest // cancel any earlier promise for this step
	}
}

// givesUp reports whether a stopping job no longer waits for workers that are alive. They make no progress, or a
// server is about to exit.
func (st *stopping) givesUp(now time.Duration) bool {
	stalled := now - max(st.since, st.shards.lastAdvance())
	switch {
	case st.notice(now) > 0:
		return !st.noticeAllows(st.led.StopAt, now)
	case len(st.placement.movingOwners(roster.Exits, now)) > 0:
		return now-st.since > stopPatience
	case st.led.Final && !st.asked: // The job's result depends on the step at which it finishes.
		return false
	case st.isPatient(now):
		return st.needsRepair() && stalled > st.cfg.RepairPatience
	}
	return stalled > stopPatience
}

// isPatient reports whether no user and no leaving server waits for the stop, so that even a long step need not be
// computed twice.
func (st *stopping) isPatient(now time.Duration) bool {
	return st.currentKind().isPatient() && !st.awaited && len(st.placement.movingOwners(roster.Leaving, now)) == 0
}

// placeOfStop returns the step at which the job can stop without its workers.
func (st *stopping) placeOfStop() uint64 {
	switch {
	case st.cfg.Closing.Fragments > 0: // Rounds without updates complete the cycle of the fragments.
		return st.roundUp(st.led.Next)
	case st.cfg.Closing.Who == round.Decided:
		return st.led.Next
	case st.cfg.Closing.Who == round.Each:
		return st.shards.reached()
	}
	return st.shards.lowest()
}

// dueInPlace returns the decision that stops the job in place, or nil if the shards have not promised that. In a
// synchronous job the promise of one shard is enough, because no step completes without it.
func (st *stopping) dueInPlace() *ledger.Decision {
	at, lowest := st.at, st.shards.lowest()
	held := lowest == at && slices.ContainsFunc(st.promises, func(p promise) bool { return p.held && p.at == at })
	if st.cfg.Closing.Who == round.Each {
		held = st.allHeld() && at == st.shards.reached()
	}
	if !held || st.hold.step != at {
		return nil
	}
	final := st.led.Final && lowest == at // A job does not finish while some ranks lack steps.
	move := st.led.Moving || st.kind.moves() && !final
	return &ledger.Decision{Kind: ledger.Stop, Step: at, Reason: st.led.Reason, Move: move, Final: final, InPlace: true}
}

// finishesElsewhere reports whether a server's exit interrupts an asynchronous job that a worker has asked to finish.
// The job then moves, so that its slow ranks can make their steps.
func (st *stopping) finishesElsewhere() bool {
	finishing := st.led.Final && !st.asked
	return finishing && st.cfg.Closing.Who == round.Each && len(st.placement.ownersThat(roster.Exits)) > 0
}

// cutsRoundsShort reports whether the open round of a job with fragments commits with the updates that it has, because
// the job stops in place. Shards offer updates only when they are ready to commit, so here their reports must show that.
func (st *stopping) cutsRoundsShort() bool {
	return st.givenUp && st.led.Next%st.cfg.Phases != 0 && st.shards.lowest() == st.led.Next &&
		!st.shards.blockedOnDisk()
}
