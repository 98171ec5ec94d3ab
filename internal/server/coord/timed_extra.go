package coord

import (
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/server/roster"
)

// extraInterval returns the time from one checkpoint to the next extra one.
func (tc *timedCheckpoints) extraInterval() time.Duration {
	return max(tc.cfg.ExtraAfter, protocol.ExtraCheckpointFactor*(tc.took+tc.third.took))
}

// extraDue reports whether the job should take an extra checkpoint now.
func (tc *timedCheckpoints) extraDue(now time.Duration) bool {
	if tc.cfg.ExtraAfter == 0 || now-tc.extraAt < tc.extraInterval() {
		return false
	}
	return tc.canName() && tc.extraObstacle(now) == "" && len(tc.shards.recordable()) == 0
}

// extraObstacle names a server that rules out extra checkpoints, or returns "". Servers without shards count too,
// because they take copies.
func (tc *timedCheckpoints) extraObstacle(now time.Duration) string {
	for _, s := range tc.placement.servers.All() {
		if s.Stays(now) && s.Is(roster.LowDisk) {
			return "the disk of " + s.Node + " has no room for two more checkpoints"
		}
	}
	return ""
}

// whyNoExtra returns the reason why a running job that asks for extra checkpoints gets none, or "".
func (tc *timedCheckpoints) whyNoExtra(now time.Duration) string {
	if tc.cfg.ExtraAfter == 0 || !tc.stop.trains() {
		return ""
	}
	switch why := tc.extraObstacle(now); {
	case why != "":
		return why
	case tc.misses >= mostMisses:
		return "a shard was busy, heard of them too late or could not write them"
	}
	return ""
}

// isExtra reports whether only checkpoint.extra asks for the saved checkpoint id. It does not depend on the named step,
// because an earlier coordinator may have named id.
func (tc *timedCheckpoints) isExtra(id ledger.CheckpointID) bool {
	timed := tc.regularFrom != 0 && id.Step >= tc.regularFrom
	return tc.cfg.ExtraAfter > 0 && !timed && id.Step != tc.periodicUpTo(id.Step) && !tc.stop.ends(id.Step)
}

// dueCheckpoint returns the decision that records one of the saved checkpoints, or nil.
func (tc *timedCheckpoints) dueCheckpoint(saved []ledger.CheckpointID, now time.Duration) *ledger.Decision {
	d := tc.placement.dueCheckpoint(saved, tc.isExtra, now)
	if d == nil {
		return nil
	}
	d.Fallback = tc.fallbackFor(d.Step, now)
	d.Copied = tc.placement.lastCopied(ledger.CheckpointID{Timeline: tc.led.Timeline, Step: d.Step}, now)
	if tc.cfg.Clock != nil {
		d.Time = tc.cfg.Clock().Unix()
	}
	if tc.isExtra(ledger.CheckpointID{Timeline: tc.led.Timeline, Step: d.Step}) {
		d.Extra = true
		d.Trained = now - tc.regularAt
	}
	return d
}
