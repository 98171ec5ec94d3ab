package coord

import (
	"time"

	"tributary/cluster/roster"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/watch"
)

// repairReason is the reason of the stop with which a repair begins.
const repairReason = watch.Repairing

// needsRepair reports whether the job is running, wants backups, and has a shard without one.
func (c *Coordinator) needsRepair() bool {
	return c.cfg.Backups && c.trains() && len(c.placement.unprotected()) > 0
}

// repairing reports whether the job is stopping only to get new backups.
func (c *Coordinator) repairing() bool {
	return c.currentKind() == stopToRepair && len(c.placement.ownersThat(roster.Leaving)) == 0
}

// repair starts a move if that would give more shards a backup. closed is the decision that has just committed a step,
// or nil at a tick. If workers keep a compression residual, the move starts only when a regular checkpoint follows that
// step, because no other checkpoint holds the residuals. It does not wait for workers that are absent or hang.
func (c *Coordinator) repair(closed *ledger.Decision, now time.Duration) {
	due := closed == nil
	patience := max(longStopPatience, longStepTimes*min(c.shards.all[0].took, time.Minute))
	keepsResiduals := c.cfg.Push.Feedback() && !c.deserted(now) && now-c.shards.lastAdvance() <= patience
	if keepsResiduals {
		due = closed != nil && protocol.SendsResidual(closed.Step, 0, c.cfg.CutEvery)
	}
	if due && c.needsRepair() && c.placement.repairObstacle(now) == "" {
		c.wantStop(stopToRepair, repairReason, now)
	}
}
