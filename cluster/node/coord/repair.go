package coord

import (
	"time"

	"tributary/ledger"
	"tributary/protocol"
)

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
	if due && c.stop.needsRepair() && c.placement.repairObstacle(now) == "" {
		c.stop.requestSoon(stopToRepair, repairReason, now)
	}
}
