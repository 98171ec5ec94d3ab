package coord

import (
	"cmp"
	"slices"
	"time"

	"tributary/cluster/place"
	"tributary/cluster/roster"
	"tributary/ledger"
	"tributary/protocol"
	"tributary/watch"
)

// Backups start only with a timeline. A repair, which gives shards new backups, is therefore a move.

// repairReason is the reason of the stop with which a repair begins.
const repairReason = watch.Repairing

// fitBackups returns the node of each shard's backup, or "" where there is no room, if the primaries are on owners and
// the timeline starts from checkpoint from. It returns nil for a job without backups.
func (c *Coordinator) fitBackups(owners []string, from ledger.CheckpointID, now time.Duration) []string {
	if !c.cfg.Backups {
		return nil
	}
	nodes := c.candidates(len(owners), from, now)
	// A primary that is on no candidate only stays because nothing fits, and a backup would exceed the job's servers.
	if slices.ContainsFunc(owners, func(owner string) bool {
		return !slices.ContainsFunc(nodes, func(n place.Node) bool { return n.Name == owner })
	}) {
		return nil
	}
	return place.Backups(c.cfg.Job, owners, nodes)
}

// addBackups gives the shards of a new timeline their backups. A job that stays stopped or has finished needs none,
// because its checkpoint holds all of its state. It returns nil while a backup is missing and further servers may be heard.
func (c *Coordinator) addBackups(d *ledger.Decision, now time.Duration) *ledger.Decision {
	if d == nil || !c.cfg.Backups {
		return d
	}
	d.Epochs = slices.Repeat([]uint64{c.led.N + 1}, len(d.Epochs)) // Both replicas start with a new shard.
	from := ledger.CheckpointID{Timeline: d.CutTimeline, Step: d.Step}
	if d.Paused || c.led.Finished && from == c.led.Newest() {
		return d
	}
	owners, backups := make([]ledger.Server, len(d.Owners)), make([]ledger.Server, len(d.Owners))
	for k := range owners {
		owners[k] = d.Owner(k)
	}
	for k, node := range c.fitBackups(d.Nodes(), from, now) {
		if node != "" {
			backups[k] = c.servers.Get(node).Server
		}
	}
	if slices.Contains(backups, ledger.Server{}) && !c.servers.Gathered(now) {
		return nil
	}
	d.Placement = ledger.PlaceWithBackups(owners, backups)
	return d
}

// unprotected returns the shards that have no backup in the current timeline.
func (c *Coordinator) unprotected() (shards []int) {
	for k := range c.led.Owners {
		if _, has := c.led.Backup(k); !has {
			shards = append(shards, k)
		}
	}
	return shards
}

// needsRepair reports whether the job is running, wants backups, and has a shard without one.
func (c *Coordinator) needsRepair() bool {
	return c.cfg.Backups && c.trains() && len(c.unprotected()) > 0
}

// repairing reports whether the job is stopping only to get new backups.
func (c *Coordinator) repairing() bool {
	return c.currentKind() == stopToRepair && len(c.ownersThat(roster.Leaving)) == 0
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
	if due && c.needsRepair() && c.repairObstacle(now) == "" {
		c.wantStop(stopToRepair, repairReason, now)
	}
}

// repairObstacle explains why the shards without a backup cannot get one now. It returns "" if they can.
func (c *Coordinator) repairObstacle(now time.Duration) string {
	if why := c.awaitsFailedServer(now); why != "" {
		return why
	}
	silent := func(o ledger.Server) bool { return !c.heard(o, now) }
	if !c.servers.Gathered(now) || slices.ContainsFunc(c.led.Servers, silent) {
		return "a server of the job does not answer"
	}
	from := c.led.Newest()
	owners, err := c.fitShards(len(c.shards.all), from, now)
	if err != nil {
		return err.Error()
	}
	backups := slices.DeleteFunc(c.fitBackups(owners, from, now), func(node string) bool { return node == "" })
	switch {
	case len(backups) > len(c.shards.all)-len(c.unprotected()):
	case len(c.candidates(len(c.shards.all), from, now)) < 2:
		return "no second server is available"
	default:
		return "the servers have no memory left for more"
	}
	return ""
}

// awaitsFailedServer explains why a repair still waits after the latest failover of this timeline, or returns "".
func (c *Coordinator) awaitsFailedServer(now time.Duration) string {
	f := c.led.LastFailover
	switch {
	case f == nil || f.Timeline != c.led.Timeline:
	case f.Cause == ledger.Stalled:
		// The server is alive, and may stall again. Each further stall doubles the delay.
		delay := cmp.Or(c.cfg.Replace, stalledAfter) << min(max(c.stalls, 1)-1, 6)
		if now-max(c.takeover.at, c.started) < delay {
			return "a backup on " + f.Node + " stalled; new backups start " + watch.Span(delay.Seconds()) + " after that"
		}
	case c.servers.Get(f.Node) != nil && !c.suspected(f.Node, now), c.lost(f.Node, now):
	case c.cfg.Replace > 0 && c.servers.UnfitFor(f.Node, now) > c.cfg.Replace:
	case c.unfit(f.Node, now):
		return f.Node + " is unfit: " + c.servers.Get(f.Node).Trouble
	case c.cfg.Replace == 0:
		return "new backups start when " + f.Node + " is back"
	default:
		return "new backups start when " + f.Node + " is back, or on other servers after " + watch.Span(c.cfg.Replace.Seconds())
	}
	return ""
}
