package coord

import (
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/roster"
)

// mostUncopied is the number of checkpoints in a row that may lack their third copies and leave an older one as the
// fallback. It bounds the work that a job gives up when it falls back.
const mostUncopied = 4

// thirdCopies follows the third copies of the latest checkpoint.
type thirdCopies struct {
	awaited  bool
	since    time.Duration // when the checkpoint was recorded
	took     time.Duration // for how long servers have copied since
	uncopied int           // the checkpoints in a row that were followed by the next before they had their copies
}

// awaitThirdCopies begins to follow the checkpoint that has just been recorded.
func (tc *timedCheckpoints) awaitThirdCopies() {
	next := thirdCopies{awaited: tc.cfg.ThirdCopy, since: tc.awake}
	if tc.third.awaited {
		next.uncopied = tc.third.uncopied + 1
	}
	tc.third = next
}

func (tc *timedCheckpoints) observeThirdCopies(now time.Duration) {
	switch {
	case !tc.third.awaited:
	case tc.placement.hasCopies(tc.led.Newest(), roster.Copies+1, now):
		tc.third.awaited = false
	case tc.placement.anyServer(roster.Copying, now):
		tc.third.took = now - tc.third.since
	}
}

// fallbackFor returns the [ledger.Fallback] of a new checkpoint at the given step, or nil if it gets none.
func (tc *timedCheckpoints) fallbackFor(step uint64, now time.Duration) *ledger.CheckpointID {
	endsTraining := tc.stop.ends(step) && !tc.led.Moving
	if !tc.cfg.ThirdCopy || endsTraining || tc.placement.anyServer(roster.LowDisk, now) {
		return nil
	}
	if older, has := tc.led.FallbackOfNewest(); has && tc.third.awaited && tc.third.uncopied < mostUncopied {
		return &older
	}
	return new(tc.led.Newest())
}
