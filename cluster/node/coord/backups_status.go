package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/watch"
)

// describeBackups adds the job's backups and failovers to s, whose shards are already listed.
func (c *Coordinator) describeBackups(s *watch.Status, now time.Duration) {
	s.Failovers = c.led.Failovers
	if c.led.LastFailover != nil {
		f := c.led.LastFailover
		took, step := time.Duration(f.Millis)*time.Millisecond, f.Step
		if c.placement.takeover.decision == f.Decision {
			took, step = took+c.placement.takeover.took, max(step, c.placement.takeover.step)
		}
		s.LastFailover = &watch.Failover{Node: f.Node, Cause: string(f.Cause), Text: describeFailure(&f.Failure), Step: c.cfg.Progress(step),
			Seconds: took.Seconds(), Promoted: f.Promoted, Removed: f.Removed}
	}
	if !c.cfg.Backups {
		return
	}
	s.Replicas = 2
	for k := range s.Shards {
		b, _ := c.led.Backup(k)
		s.Shards[k].Backup = b.Node
	}
	if s.Ended() {
		return
	}
	s.WithoutBackup = c.placement.unprotected()
	if s.WithoutBackup != nil {
		s.NoBackup = c.whyNoBackup(now)
	}
}

// whyNoBackup explains why some shards of a job that has not ended have no backup.
func (c *Coordinator) whyNoBackup(now time.Duration) string {
	if !c.stop.needsRepair() {
		if c.stop.moving() {
			return repairReason
		}
		return "the job is stopping"
	}
	switch why := c.placement.repairObstacle(now); {
	case why != "":
		return why
	case !c.cfg.Push.Feedback():
		return repairReason
	case c.cfg.CutEvery == 0:
		return "new backups start at a regular checkpoint, and checkpoint.every is 0"
	}
	return "new backups start at the next regular checkpoint, which preserves the compression residuals"
}

// forBackup returns a wait for the servers whose backups hold up their primaries, or nil if there are none.
func (c *Coordinator) forBackup(now time.Duration) *watch.Wait {
	w := &watch.Wait{Kind: watch.ForServer}
	var shards []int
	for k := range c.shards.all {
		b, has := c.led.Backup(k)
		switch lag := &c.shards.all[k].lag; {
		case !has:
			continue
		case c.placement.suspected(b.Node, now): // Its primary cannot report it, or a failover would have removed it.
			w.Seconds = max(w.Seconds, c.placement.serverSilence(b.Node, now).Seconds())
		case lag.current(now) && now-lag.reported <= quietAfter:
			w.Seconds = max(w.Seconds, lag.oldest.Seconds())
		default:
			continue
		}
		shards = append(shards, k)
		if !slices.Contains(w.Names, b.Node) {
			w.Names = append(w.Names, b.Node)
		}
	}
	if shards == nil {
		return nil
	}
	slices.Sort(w.Names)
	w.Text = fmt.Sprintf("the backup of %s on %s", describeShards(shards), watch.List(w.Names))
	w.Hint = fmt.Sprintf("A primary commits only what its backup has received. A backup that acknowledges nothing for %s is removed.", watch.Span(stalledAfter.Seconds()))
	return w
}

// failoverHint returns the advice for a job that waits for the silent primaries of the given shards, if their backups
// will take over. Otherwise it returns "".
func (c *Coordinator) failoverHint(shards []int, now time.Duration) string {
	needsOwner := func(k int) bool { return !c.placement.dispensable(c.led.Owner(k), now) }
	if c.led.Backups == nil || slices.ContainsFunc(shards, needsOwner) {
		return ""
	}
	return fmt.Sprintf("It does not answer. After %s of silence its backups take over, and no step is repeated.", watch.Span(c.cfg.Failover.Seconds()))
}

// describeDisk names the disk, or the two disks, that a shard writes its checkpoints to.
func (c *Coordinator) describeDisk(shard int) string {
	owner := c.placement.owner(shard)
	if b, has := c.led.Backup(shard); has {
		return fmt.Sprintf("a disk of shard %d (primary on %s, backup on %s)", shard, owner, b.Node)
	}
	if owner == "" {
		return fmt.Sprintf("the disk of shard %d", shard)
	}
	return fmt.Sprintf("the disk of shard %d on %s", shard, owner)
}
