package coord

import (
	"time"

	"tributary/cluster/roster"
)

// Shards take checkpoints only at fixed steps and at stops. So checkpoint.after takes its checkpoint through a move.

// saveReason is the reason of that move.
const saveReason = "checkpoint.after has passed"

// unsavedWork says since when the job has trained without a checkpoint.
type unsavedWork struct {
	timeline, saved uint64 // the recovery generation and the checkpoint's step at that time
	began           time.Duration
}

// requestWhenUnsaved requests a checkpoint if the job has made steps, and has recorded none for [Config.SaveAfter].
func (st *stopping) requestWhenUnsaved(now time.Duration) {
	current := unsavedWork{st.led.Timeline, st.led.SavedSteps(), now}
	if current.timeline != st.unsaved.timeline || current.saved != st.unsaved.saved {
		st.unsaved = current
	}
	if st.cfg.SaveAfter == 0 || !st.trains() || now-st.unsaved.began < st.cfg.SaveAfter {
		return
	}
	endsAnyway := st.roundUp(st.shards.reached()+1) >= st.cfg.Steps
	if st.shards.lowest() > current.saved && !endsAnyway {
		st.requestSoon(stopToSave, saveReason, now)
	}
}

// onlySaves reports whether the job is stopping only for that checkpoint.
func (st *stopping) onlySaves() bool {
	return st.currentKind() == stopToSave && len(st.placement.ownersThat(roster.Leaving)) == 0
}
