package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// describeBackups adds the job's backups and failovers to s, whose shards are already listed.
func (rp *reporter) describeBackups(s *watch.Status, now time.Duration) {
	s.Failovers = rp.led.Failovers - rp.led.Handovers
	s.Handovers = rp.led.Handovers
	if rp.led.LastFailover != nil {
		f := rp.led.LastFailover
		took, step := time.Duration(f.Millis)*time.Millisecond, f.Step
		if rp.placement.takeover.decision == f.Decision {
			took, step = took+rp.placement.takeover.took, max(step, rp.placement.takeover.step)
		}
		s.LastFailover = &watch.Failover{Node: f.Node, Cause: string(f.Cause), Text: describeFailure(&f.Failure), Step: rp.cfg.Progress(step),
			Seconds: took.Seconds(), Promoted: f.Promoted, Removed: f.Removed}
	}
	if !rp.cfg.Backups {
		return
	}
	s.Replicas = 2
	if s.State == watch.Running && !rp.shards.allRun() {
		s.Step = max(s.Step, rp.lowestReported())
	}
	var exposed []int
	for k := range rp.led.Owners {
		if b, has := rp.led.Backup(k); has && !rp.isStillAlone(k) {
			s.Shards[k].Backup = b.Node
		} else {
			exposed = append(exposed, k)
		}
	}
	if exposed != nil && !s.Ended() {
		s.WithoutBackup = exposed
		s.NoBackup = rp.whyNoBackup(now)
	}
}

// whyNoBackup explains why some shards of a job that has not ended have no backup.
func (rp *reporter) whyNoBackup(now time.Duration) string {
	if !rp.stop.trains() {
		if rp.stop.moving() {
			return repairReason
		}
		return "the job is stopping"
	}
	switch why := rp.placement.repairObstacle(now); {
	case rp.shards.restarting() != nil:
		return repairReason
	case why != "":
		return why
	case !rp.cfg.Push.Feedback():
		return repairReason
	case rp.cfg.CutEvery == 0:
		return "new backups start at a regular checkpoint, and checkpoint.every is 0"
	}
	return "new backups start at the next regular checkpoint, which preserves the compression residuals"
}

// forBackup returns a wait for the servers whose backups hold up their primaries, or nil if there are none.
func (rp *reporter) forBackup(now time.Duration) *watch.Wait {
	w := &watch.Wait{Kind: watch.ForServer}
	var shards []int
	for k := range rp.shards.all {
		b, has := rp.led.Backup(k)
		switch lag := &rp.shards.all[k].lag; {
		case !has:
			continue
		case rp.placement.suspected(b.Node, now): // Its primary cannot report it, or a failover would have removed it.
			w.Seconds = max(w.Seconds, rp.placement.serverSilence(b.Node, now).Seconds())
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
func (rp *reporter) failoverHint(shards []int, now time.Duration) string {
	needsOwner := func(k int) bool { return !rp.placement.dispensable(rp.led.Owner(k), now) }
	if rp.led.Backups == nil || slices.ContainsFunc(shards, needsOwner) {
		return ""
	}
	return fmt.Sprintf("It does not answer. After %s of silence its backups take over, and no step is repeated.", watch.Span(rp.cfg.Failover.Seconds()))
}

// describeDisk names the disk, or the two disks, that a shard writes its checkpoints to.
func (rp *reporter) describeDisk(shard int) string {
	owner := rp.placement.owner(shard)
	if b, has := rp.led.Backup(shard); has {
		return fmt.Sprintf("a disk of shard %d (primary on %s, backup on %s)", shard, owner, b.Node)
	}
	if owner == "" {
		return fmt.Sprintf("the disk of shard %d", shard)
	}
	return fmt.Sprintf("the disk of shard %d on %s", shard, owner)
}

// lowestReported returns the updates that all running shards have made. A new coordinator has no reports of the others
// until their backups have taken over.
func (rp *reporter) lowestReported() uint64 {
	step := rp.shards.furthest()
	for i := range rp.shards.all {
		if x := &rp.shards.all[i]; x.running || x.lo > 0 {
			step = min(step, x.lo)
		}
	}
	return rp.cfg.Progress(step)
}

// emitFailover adds the event for a failover. was is the state before it.
func (rp *reporter) emitFailover(d *ledger.Decision, was *ledger.State) {
	if d.IsHandover() {
		rp.emitHandover()
		return
	}
	text := describeFailure(d.Failure)
	order, moved := movesOf(len(d.Owners), func(k int) move { return move{was.Owner(k).Node, d.Owner(k).Node} })
	for _, m := range order {
		text += fmt.Sprintf("; %s took over %s", m.to, describeShards(moved[m]))
	}
	rp.emit(watch.FailedOver, d.Step, "%s; no %s is repeated; no backup is left for %s", text, rp.unit(), describeShards(rp.placement.unprotected()))
}

// describeShards formats shards for a message, as in "shard 1" or "shards 1, 2".
func describeShards(shards []int) string {
	if len(shards) == 1 {
		return "shard " + numbers(shards)
	}
	return "shards " + numbers(shards)
}

// describeFailure says which server failed and how that was detected.
func describeFailure(f *ledger.Failure) string {
	lasted := (time.Duration(f.Millis) * time.Millisecond).Round(100 * time.Millisecond)
	switch f.Cause {
	case ledger.Restarted:
		return f.Node + " restarted"
	case ledger.Exiting:
		return f.Node + " announced its exit"
	case ledger.Unfit:
		return f.Node + " reported that its disk or its link fails"
	case ledger.Stalled:
		return fmt.Sprintf("a backup on %s acknowledged nothing for %v", f.Node, lasted)
	}
	return fmt.Sprintf("%s was silent for %v", f.Node, lasted)
}
