package coord

import (
	"time"

	"tributary/ledger"
	"tributary/watch"
)

const (
	// storeLateAfter is how long writes may fail or stay unanswered before the status names the store.
	storeLateAfter = 1500 * time.Millisecond
	// storeRetryGap is the longest pause between two attempts at the same write.
	storeRetryGap = 2 * time.Second
)

// storeWrites tracks whether the coordination store accepts the coordinator's writes, which are
// decisions and the incarnations of joining workers.
type storeWrites struct {
	accepted uint64        // grows with every accepted write
	since    time.Duration // when the oldest attempt since the last accepted write began; 0 if there is none
	last     time.Duration // when an attempt was last seen in flight
}

// observeStore notes on every tick whether writes succeed. incarnations is the sum of the workers' incarnations, and
// enlisting is true while another one is being written.
func (c *Coordinator) observeStore(incarnations uint64, enlisting bool, now time.Duration) {
	w, accepted := &c.writes, c.led.N+incarnations
	if accepted != w.accepted || now-w.last > storeRetryGap {
		w.accepted = accepted
		w.since = 0
	}
	if c.pending != nil || enlisting {
		w.last = now
		if w.since == 0 {
			w.since = max(now, 1)
		}
	}
}

// storeIsLate reports whether writes have been attempted without success for [storeLateAfter].
func (c *Coordinator) storeIsLate() bool {
	return c.writes.since != 0 && c.writes.last-c.writes.since >= storeLateAfter
}

// storeBlocks returns the store as the job's blocker if it is the cause of w, and w otherwise. Without the store no
// worker joins and no rank moves, so a missing worker is only a symptom. A job that needs no decision for its steps
// is not blocked by an unrecorded checkpoint.
func (c *Coordinator) storeBlocks(w *watch.Wait, now time.Duration) *watch.Wait {
	if !c.storeIsLate() || w != nil && w.Kind == watch.ForBroker {
		return w
	}
	onlyCheckpoint := c.pending == nil || c.pending.Kind == ledger.Checkpoint
	advances := c.trains() && c.reached() < c.cfg.Steps
	if w == nil && onlyCheckpoint && advances {
		return nil
	}
	store := &watch.Wait{Kind: watch.ForBroker, Seconds: (now - c.writes.since).Seconds(), Text: "the brokers' store, which does not answer", Hint: storeHint}
	if c.unstored != "" {
		store.Text = "the brokers' store: " + c.unstored
	}
	return store
}

const storeHint = "Check each broker with tributary health; the store needs room on the disks, and a majority of the brokers. The job then continues by itself."

// propose numbers d and asks the driver to store rec, which is the job's record with d as its newest decision.
func (c *Coordinator) propose(d *ledger.Decision, rec *ledger.Record, now time.Duration) {
	d.N = c.led.N + 1
	d.Nonce = c.cfg.Nonce
	if d.Timeline == 0 {
		d.Timeline = c.led.Timeline
	}
	c.pending = d
	c.asked = now
	c.output(Out{Kind: Propose, Decision: d, Expect: c.revision, Tail: rec.Encode()})
}

// settle ends the proposal in flight and returns its decision, or nil if there was none.
func (c *Coordinator) settle(stored bool) *ledger.Decision {
	d := c.pending
	c.pending = nil
	if stored {
		c.unstored = ""
	}
	return d
}

// setRevision records the revision at which the store holds the decisions so far.
func (c *Coordinator) setRevision(revision uint64) { c.revision = revision }

// setUnstored records why the store rejects writes. An empty reason means that it has accepted one.
func (c *Coordinator) setUnstored(why string) { c.unstored = why }

// inheritDecisions records that the decisions so far are those of earlier coordinators.
func (c *Coordinator) inheritDecisions() {
	c.inherited = c.led.N
	c.former = c.leader()
}
