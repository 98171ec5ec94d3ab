package coord

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

const (
	// reportBusyAfter is how long a shard may compute without a pause before the status names it as the blocker.
	reportBusyAfter = 2 * time.Second
	// quietAfter is how long a shard, which sends a heartbeat twice a second, may be silent before the status blames
	// its server rather than a worker.
	quietAfter = 1200 * time.Millisecond
	// A step for which no worker has pushed yet counts as blocked only after longStep, and after longStepTimes the
	// duration of the previous step.
	longStep      = 10 * time.Second
	longStepTimes = 3
)

// waiting returns the root cause of what is blocking the job, or nil if nothing is.
func (rp *reporter) waiting(now time.Duration) *watch.Wait {
	if rp.disconnectedAt != 0 && !rp.led.Finished && !rp.led.Halted {
		return &watch.Wait{Kind: watch.ForBroker, Seconds: (now - rp.disconnectedAt).Seconds(), Text: "the broker", Hint: watch.BrokerHint}
	}
	d := rp.store.pending
	blocksTraining := d != nil && d.Kind != ledger.Checkpoint && d.Kind != ledger.Finish
	if rp.store.unstored != "" && blocksTraining {
		return &watch.Wait{Kind: watch.ForBroker, Seconds: (now - rp.store.asked).Seconds(), Text: "a decision that is not stored: " + rp.store.unstored, Hint: storeHint}
	}
	if w := rp.forUnfit(now); w != nil {
		return w
	}
	var absent []int
	for i := range rp.shards.all {
		if rp.shards.absent(i, now) {
			absent = append(absent, i)
		}
	}
	alive, room, backup := len(rp.workers.alive()), rp.forRoom(now), rp.forBackup(now)
	disk, handover := rp.shards.firstAtDisk(), rp.forHandover(now)
	switch {
	case disk >= 0 && len(absent) == 0 && !rp.led.Halted: // this also blocks reading the model of a job that has ended
		w := &watch.Wait{Kind: watch.ForCheckpoint, Names: rp.placement.owners([]int{disk}), Seconds: (now - rp.shards.all[disk].diskAt).Seconds(), Text: rp.shards.all[disk].disk}
		if rp.shards.all[disk].full != "" {
			w.Hint = "The job continues by itself once the checkpoint can be written."
		}
		return w
	case rp.led.Finished || rp.led.Halted && rp.placement.mixed.server == "":
		return nil
	case rp.placement.mixed.server != "":
		return rp.forUpgrade(now)
	case room != nil:
		return room
	case len(absent) > 0:
		return rp.forServers(absent, now)
	case rp.stop.jobState() == watch.Stopped:
		return nil
	case backup != nil:
		return backup
	case handover != nil:
		return handover
	case rp.placement.uncopied != 0 && (rp.led.Stopped || rp.shards.reached() >= rp.cfg.Steps):
		return &watch.Wait{Kind: watch.ForCheckpoint, Seconds: (now - rp.placement.uncopied).Seconds(), Text: "a second copy of its checkpoint", Hint: "If no server makes a copy within 10 s, the checkpoint is recorded with one."}
	case rp.clients != nil: // It names the missing clients below.
	case rp.led.Timeline == 0 && alive < rp.cfg.Workers:
		w := &watch.Wait{Kind: watch.ForStart, Seconds: (now - rp.started).Seconds(), Text: fmt.Sprintf("workers: %d of %d have joined", alive, rp.cfg.Workers)}
		rp.addStartHint(w, rp.startTimeoutHint(alive), "Start more with:", "")
		return w
	case alive == 0:
		heard := rp.started
		for _, w := range rp.workers.byName {
			heard = max(heard, w.seen)
		}
		w := &watch.Wait{Kind: watch.ForWorker, Seconds: (now - heard).Seconds(), Text: "a worker: none is alive"}
		rp.addStartHint(w, "", "Start one with:", "")
		rp.addRestartHint(w, slices.Sorted(maps.Keys(rp.holders)))
		return w
	}
	for i := range rp.shards.all {
		if x := &rp.shards.all[i]; x.busy >= reportBusyAfter {
			return &watch.Wait{Kind: watch.ForServer, Names: rp.placement.owners([]int{i}), Seconds: x.busy.Seconds(), Text: fmt.Sprintf("shard %d, which is still computing", i)}
		}
	}
	if rp.learners != nil {
		if quiet := rp.shards.quiet(now); len(quiet) > 0 {
			return rp.forServers(quiet, now)
		}
		return rp.learners.waiting(now)
	}
	if rp.clients != nil {
		if w := rp.clients.waiting(now); w != nil || !rp.led.Open {
			return w
		}
		return rp.forRanks(now)
	}
	if w := rp.forNeighbour(now); w != nil {
		return w
	}
	return rp.forRanks(now)
}

// storeBlocks returns the store as the job's blocker if it is the cause of w, and w otherwise. Without the store no
// worker joins and no rank moves, so a missing worker is only a symptom. A job that needs no decision for its steps
// is not blocked by an unrecorded checkpoint.
func (rp *reporter) storeBlocks(w *watch.Wait, now time.Duration) *watch.Wait {
	if !rp.store.isLate() || w != nil && w.Kind == watch.ForBroker {
		return w
	}
	onlyCheckpoint := rp.store.pending == nil || rp.store.pending.Kind == ledger.Checkpoint
	advances := rp.stop.trains() && rp.shards.reached() < rp.cfg.Steps
	if w == nil && onlyCheckpoint && advances {
		return nil
	}
	store := &watch.Wait{Kind: watch.ForBroker, Seconds: (now - rp.store.writes.since).Seconds(), Text: "the brokers' store, which does not answer", Hint: storeHint}
	if rp.store.unstored != "" {
		store.Text = "the brokers' store: " + rp.store.unstored
	}
	return store
}

// hiddenCause describes the wait of a job for the store or for a second replica, and returns "" for any other state.
// Workers talk to neither, so they would blame the healthy server that does not answer them.
func (rp *reporter) hiddenCause(now time.Duration) string {
	backup := rp.forBackup(now)
	if backup == nil && !rp.store.isLate() || now-rp.shards.lastAdvance() <= quietAfter {
		return ""
	}
	w := rp.storeBlocks(rp.waiting(now), now)
	if w == nil || w.Kind != watch.ForBroker && (backup == nil || w.Text != backup.Text) {
		return ""
	}
	return "waiting for " + w.Text + "; see tributary status " + rp.cfg.Job
}

const storeHint = "Check each broker with tributary health; the store needs room on the disks, and a majority of the brokers. The job then continues by itself."

func (rp *reporter) forServers(shards []int, now time.Duration) *watch.Wait {
	w := &watch.Wait{Kind: watch.ForServer, Names: rp.placement.owners(shards), Hint: "It does not answer. " + watch.ReplaceHint(rp.cfg.Job, rp.cfg.Replace)}
	if !rp.cfg.Copies {
		w.Hint = "It does not answer. " + watch.ServerHint
	}
	w.Hint = cmp.Or(rp.failoverHint(shards, now), w.Hint)
	if rp.stop.jobState() == watch.Stopped {
		w.Hint = watch.EndedHint(watch.Stopped)
	} else if rp.led.Timeline == 0 && now-rp.started < quietAfter {
		w.Hint = "The job was submitted just now."
	}
	for _, i := range shards {
		w.Seconds = max(w.Seconds, rp.shards.silence(i, now).Seconds())
	}
	w.Text = watch.List(w.Names)
	if w.Text == "" {
		w.Text = "the owner of shard " + numbers(shards)
	}
	return w
}

// forUnfit returns a wait for an unfit server with a replica of the job, if the job should advance and does not.
// Otherwise it returns nil.
func (rp *reporter) forUnfit(now time.Duration) *watch.Wait {
	ended := rp.led.Finished || rp.led.Halted || rp.stop.jobState() == watch.Stopped
	if ended || now-rp.shards.lastAdvance() <= quietAfter {
		return nil
	}
	for _, o := range rp.placement.placed.Servers {
		if !rp.placement.unfit(o.Node, now) {
			continue
		}
		w := &watch.Wait{Kind: watch.ForServer, Names: []string{o.Node}, Seconds: rp.placement.servers.UnfitFor(o.Node, now).Seconds()}
		w.Text = o.Node + ", which is unfit: " + rp.placement.servers.Get(o.Node).Trouble
		w.Hint = rp.unfitHint(o, now)
		if k := rp.shards.firstAtDisk(); k >= 0 && rp.shards.all[k].full != "" {
			w.Kind = watch.ForCheckpoint // Commands offer to discard the unsaved steps only for this kind.
			w.Seconds = (now - rp.shards.all[k].diskAt).Seconds()
		}
		return w
	}
	return nil
}

// unfitHint says what the job will do about its unfit server o.
func (rp *reporter) unfitHint(o ledger.Server, now time.Duration) string {
	if rp.placement.dispensable(o, now) {
		return "The other replicas of its shards take over, and no step is repeated."
	}
	if why := cmp.Or(rp.recovery.rollbackObstacle(), rp.placement.replacementObstacle(now)); why != "" {
		return "The job continues by itself once that is repaired. The server is not replaced, because " + why +
			". If it is killed, the job returns to its latest checkpoint."
	}
	return "After " + watch.Span(rp.placement.unfitPatience().Seconds()) +
		" the job returns to its latest checkpoint on other servers."
}

// forRoom returns a wait for another server if the job's shards must be placed but do not fit on the available servers.
// Otherwise it returns nil.
func (rp *reporter) forRoom(now time.Duration) *watch.Wait {
	gone := slices.DeleteFunc(rp.placement.unheard(now), func(node string) bool { return !rp.placement.lost(node, now) })
	mustMove := len(gone) > 0 || rp.led.Moving && rp.led.AtStop()
	if !mustMove && !rp.placement.overfull() {
		return nil
	}
	_, err := rp.placement.fitShards(len(rp.shards.all), rp.led.Newest(), now)
	if err == nil {
		return nil
	}
	w := &watch.Wait{Kind: watch.ForServer, Names: gone, Text: "another server: " + err.Error(), Hint: "The job continues by itself when there is one:", Command: "tributary serve"}
	if rp.stop.jobState() == watch.Stopped {
		w.Hint = "The job has stopped, and needs one before it can resume:"
	}
	for _, node := range gone {
		w.Seconds = max(w.Seconds, rp.placement.servers.Silence(node, now).Seconds())
	}
	return w
}

func (rp *reporter) forUpgrade(now time.Duration) *watch.Wait {
	return &watch.Wait{Kind: watch.ForServer, Names: []string{rp.placement.mixed.server}, Seconds: (now - rp.placement.mixed.since).Seconds(),
		Text: "servers of one version", Hint: "Their results would differ: " + rp.placement.mixed.why + "."}
}
