package coord

import (
	"time"

	"tributary/ledger"
	"tributary/watch"
)

// storeBlocks returns the store as the job's blocker if it is the cause of w, and w otherwise. Without the store no
// worker joins and no rank moves, so a missing worker is only a symptom. A job that needs no decision for its steps
// is not blocked by an unrecorded checkpoint.
func (c *Coordinator) storeBlocks(w *watch.Wait, now time.Duration) *watch.Wait {
	if !c.store.isLate() || w != nil && w.Kind == watch.ForBroker {
		return w
	}
	onlyCheckpoint := c.store.pending == nil || c.store.pending.Kind == ledger.Checkpoint
	advances := c.stop.trains() && c.shards.reached() < c.cfg.Steps
	if w == nil && onlyCheckpoint && advances {
		return nil
	}
	store := &watch.Wait{Kind: watch.ForBroker, Seconds: (now - c.store.writes.since).Seconds(), Text: "the brokers' store, which does not answer", Hint: storeHint}
	if c.store.unstored != "" {
		store.Text = "the brokers' store: " + c.store.unstored
	}
	return store
}

const storeHint = "Check each broker with tributary health; the store needs room on the disks, and a majority of the brokers. The job then continues by itself."
