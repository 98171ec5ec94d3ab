package coord

import (
	"fmt"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// checkpointPatience is how long a complete round waits for the checkpoint of the round before it. That checkpoint may
// never come, because shards skip checkpoints while the store is full.
const checkpointPatience = 30 * time.Second

// checkpointWait is the latest wait of a complete round for a checkpoint.
type checkpointWait struct {
	id      ledger.CheckpointID
	since   time.Duration
	givenUp bool
}

// worthSaving returns the number of committed rounds without the latest ones that had no update. If those lead to a
// halt, the resumed job trains them again. A private job has paid for them, and a secure sum commits none.
func (x *clients) worthSaving() uint64 {
	if x.cfg.Privacy != nil || x.cfg.SecureSum != nil {
		return x.led.Next
	}
	return x.led.Next - min(x.led.Next, uint64(x.led.Study.Empty))
}

// savesNoUpdate reports whether the checkpoint at step would only make rounds without an update permanent.
func (x *clients) savesNoUpdate(step uint64) bool {
	return x.cfg.CutEvery == 1 && step > x.worthSaving() && !x.stop.ends(step)
}

// unsavedRound returns the latest checkpoint that is worth saving, and reports whether the job saves every round and has
// not recorded that checkpoint yet.
func (x *clients) unsavedRound() (ledger.CheckpointID, bool) {
	id := ledger.CheckpointID{Timeline: x.led.Timeline, Step: x.worthSaving()}
	return id, x.cfg.CutEvery == 1 && x.led.SavedSteps() < id.Step
}

// awaitCheckpoint reports whether the open round, which is complete, must wait for the checkpoint of the round before
// it, and times that wait. A rollback then undoes at most one round, however short rounds are. x may be nil.
func (x *clients) awaitCheckpoint(now time.Duration) bool {
	if x == nil {
		return false
	}
	id, unsaved := x.unsavedRound()
	if !unsaved {
		return false
	}
	if x.saving.id != id {
		x.saving = checkpointWait{id: id, since: now}
	}
	if !x.saving.givenUp && now-x.saving.since > checkpointPatience {
		x.saving.givenUp = true
		x.note("round %d commits although the checkpoint of round %d is still missing after %v", x.led.Next+1, id.Step,
			checkpointPatience)
	}
	return !x.saving.givenUp
}

// forCheckpoint returns the wait of the open round for a checkpoint, or nil if there is none or it is short.
func (x *clients) forCheckpoint(now time.Duration) *watch.Wait {
	id, unsaved := x.unsavedRound()
	waited := now - x.saving.since
	if !unsaved || x.saving.id != id || x.saving.givenUp || waited < time.Second {
		return nil
	}
	return &watch.Wait{Kind: watch.ForCheckpoint, Seconds: waited.Seconds(),
		Text: fmt.Sprintf("the checkpoint of round %d", id.Step),
		Hint: fmt.Sprintf("The next round commits when the servers have stored it, or after %v.", checkpointPatience)}
}
