package coord

import (
	"fmt"
	"slices"
	"time"

	"tributary/internal/base/shell"
	"tributary/internal/core/ledger"
)

// newestWhole returns the newest undamaged checkpoint to resume from. It skips damaged checkpoints, but ok is false if
// all retained ones are damaged: the operator may have a copy, or may not want to start over. ok is also false if a
// finished job's last checkpoint, which is its model, is damaged.
func (r *recovery) newestWhole() (from ledger.CheckpointID, ok bool) {
	checkpoints := r.led.Cuts
	for len(checkpoints) > 0 && r.damaged[checkpoints[len(checkpoints)-1]] != "" {
		checkpoints = checkpoints[:len(checkpoints)-1]
	}
	switch {
	case len(r.led.Cuts) == 0: // user-supplied initial parameters can be damaged too
		return ledger.CheckpointID{}, r.damaged[ledger.CheckpointID{}] == ""
	case len(checkpoints) == 0, r.led.Finished && len(checkpoints) < len(r.led.Cuts):
		return ledger.CheckpointID{}, false
	}
	return checkpoints[len(checkpoints)-1], true
}

// dueFallback returns the [ledger.Fallback], and reports whether the job should continue from it: the workers are there,
// and a shard has waited for timeouts.replace for a checkpoint of which some part is on no live server.
func (r *recovery) dueFallback(now time.Duration) (ledger.CheckpointID, bool) {
	led := &r.led
	id, has := led.FallbackOfNewest()
	if !has || led.Base != led.Newest() || r.cfg.Replace == 0 || !r.stop.trains() {
		return id, false
	}
	k := r.shards.firstAtDisk()
	if k < 0 || r.shards.allRun() || now-r.shards.all[k].diskAt <= r.cfg.Replace || r.rollbackObstacle() != "" {
		return id, false
	}
	fromSeed := id == ledger.CheckpointID{} && !r.cfg.First
	readable := r.damaged[id] == "" && (fromSeed || r.placement.hasCopies(id, 1, now))
	return id, readable && !r.placement.catchesUp(now) && !r.placement.hasCopies(led.Base, 1, now)
}

// FromStart is the value of --from that resumes a job from its initial parameters instead of a checkpoint's step.
const FromStart = "start"

// checkpointAt returns the newest checkpoint whose number of updates is from, or the initial state for [FromStart]. It
// also finds checkpoints of abandoned timelines, and prefers one that has all ranks at that step.
func (r *recovery) checkpointAt(from string) (found ledger.CheckpointID, ok bool) {
	if from == FromStart {
		return ledger.CheckpointID{}, true
	}
	for _, id := range slices.Backward(slices.Concat(r.led.Left, r.led.Cuts)) {
		switch {
		case fmt.Sprint(r.userStep(id)) != from && fmt.Sprint(r.cfg.Progress(id.Step)) != from: // as its files are named
		case r.led.Slowest(id) == id.Step:
			return id, true
		case !ok:
			found, ok = id, true
		}
	}
	return found, ok
}

// choices returns the steps that the job can resume from, newest first, for use in messages.
func (r *recovery) choices() string {
	var steps []string
	for _, id := range slices.Backward(slices.Concat(r.led.Left, r.led.Cuts)) {
		if step := fmt.Sprint(r.userStep(id)); r.mayBeReadable(id) && !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	if r.mayBeReadable(ledger.CheckpointID{}) {
		steps = append(steps, FromStart)
	}
	return shell.Choices(steps)
}

// mayBeReadable reports whether checkpoint id is not known to be damaged, or to have lost parts.
func (r *recovery) mayBeReadable(id ledger.CheckpointID) bool {
	servers := r.placement.servers
	listed := servers.PartsOf(id)
	// The start of a job may need no files, and the servers may not have listed theirs yet.
	unknown := listed == 0 && (id == ledger.CheckpointID{} || servers.PartsOf(r.led.Newest()) == 0)
	return r.damaged[id] == "" && (unknown || listed >= r.led.Parts(id, r.cfg.Shards))
}

// checkSplit returns an error if the checkpoint that from selects cannot be divided into the given number of shards.
func (r *recovery) checkSplit(shards int, from string) error {
	id := r.led.Newest()
	if from != "" {
		id, _ = r.checkpointAt(from)
	}
	if !r.led.Unevenness(id).Split || shards == r.led.Parts(id, r.cfg.Shards) {
		return nil
	}
	return fmt.Errorf("the number of shards cannot change at step %d, because the job stopped when only some shards had "+
		"applied a push: let it train to its next checkpoint, or stop it while its workers run, and try again", r.userStep(id))
}
