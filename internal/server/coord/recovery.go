package coord

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
)

// recovery is the part of a coordinator that halts a job, and chooses when and from which checkpoint a new timeline
// starts.
type recovery struct {
	*core
	workers   *workerSet
	shards    *shardReports
	placement *placement
	stop      *stopping

	resume  bool                           // a resume was requested after a stop or a halt
	from    *ledger.CheckpointID           // the checkpoint to resume from, if the user named one
	spent   *uint64                        // the rounds of [Coordinator.RequestCharge], or nil
	damaged map[ledger.CheckpointID]string // unreadable checkpoints, with the reason
}

func newRecovery(c *core, workers *workerSet, shards *shardReports, placement *placement, stop *stopping) *recovery {
	return &recovery{core: c, workers: workers, shards: shards, placement: placement, stop: stop,
		damaged: map[ledger.CheckpointID]string{}}
}

// requestResume implements [Coordinator.RequestResume].
func (r *recovery) requestResume(from string) error {
	led := &r.led
	resumable := led.Timeline > 0
	if from == "" {
		resumable = led.Stopped && !led.Moving && !led.Finished
	}
	if !resumable && !led.Halted {
		return errors.New("the job is neither stopped nor halted")
	}
	if led.Uncounted {
		return errors.New(r.uncounted())
	}
	ended := (led.AtStop() || led.Finished) && !led.Halted
	needsTimeline := len(r.damaged) > 0 || r.placement.reshard != 0 || r.shards.blockedOnDisk()
	if r.budgetSpent() && ended && !needsTimeline {
		return errors.New(watch.NoBudget(r.cfg.Job))
	}
	if from != "" {
		id, ok := r.checkpointAt(from)
		if !ok {
			return fmt.Errorf("no checkpoint at step %s: resume --from %s", from, cmp.Or(r.choices(), FromStart))
		}
		r.from = &id
	}
	r.resume = true
	clear(r.damaged) // the files may have been repaired
	return nil
}

// cancelResume forgets the request to resume.
func (r *recovery) cancelResume() {
	r.resume = false
	r.from = nil
}

// markDamaged records a shard's report that the timeline's checkpoint is permanently unreadable. The job then falls
// back to an older one.
func (r *recovery) markDamaged(m *wire.Message) {
	if base := r.led.Base; r.damaged[base] == "" {
		r.damaged[base] = cmp.Or(m.Text, "damaged")
		r.note("shard %d: the checkpoint at step %d is damaged: %s", m.Shard, r.userStep(base), m.Text)
	}
}

// rollbackObstacle explains why the job must keep the steps since its latest checkpoint while a server still has them.
// It returns "" if the workers would compute them again.
func (r *recovery) rollbackObstacle() string {
	switch {
	case r.cfg.Unrepeatable:
		return "the job's steps cannot be computed again"
	case r.stop.underway() && r.stop.currentKind() == stopToStay:
		return "a stop keeps every step"
	case !r.workers.anyAlive():
		return "no worker is alive to repeat the steps"
	}
	return ""
}

// dueTimeline returns the decision that starts a new timeline, or nil if none is needed. One is needed when all of a
// shard's servers restarted or were lost (with their in-memory state), when the base checkpoint is damaged or lost, when a
// stopped job resumes or moves, or when an operator gives up the checkpoint of a stop. It returns a halt if no checkpoint is
// usable.
func (r *recovery) dueTimeline(now time.Duration) *ledger.Decision {
	r.stop.reviewDiscard()
	resumes := r.resume && (r.from != nil || !r.stop.saving()) // A stop must first save its steps.
	needed := r.damaged[r.led.Base] != "" || resumes || r.stop.back || r.placement.broken(now) || r.placement.moveDue(now)
	fallback, fallsBack := r.dueFallback(now)
	if !needed && !fallsBack {
		return nil
	}
	from, ok := r.newestWhole()
	if fallsBack {
		from, ok = fallback, true
	}
	if r.from != nil {
		from, ok = *r.from, true
	}
	if !ok {
		last := r.led.Newest()
		what, or := fmt.Sprintf("the last checkpoint, at step %d, is", r.userStep(last)), ""
		if last == (ledger.CheckpointID{}) {
			what = "the initial parameters are"
		}
		if steps := r.choices(); steps != "" {
			or = "; or resume it from another checkpoint with --from " + steps
		}
		return &ledger.Decision{Kind: ledger.Halt, Reason: fmt.Sprintf("%s damaged: %s. Put a copy of the file in its place and resume the job%s", what, r.damaged[last], or)}
	}
	d := r.placement.begin(from, now)
	if d == nil {
		return nil
	}
	d.Paused = (r.led.Stopped || r.stop.back) && !r.resume
	lostFinalSteps := r.led.Final && r.led.Slowest(from) != r.led.StopAt
	if lostFinalSteps && !r.stop.back { // The workers repeat the lost steps, and ask again.
		d.Paused = false
	}
	if d.Paused && r.stop.moving() {
		d.Paused = r.placement.stranded(now)
		d.Move = d.Paused
	}
	if r.stop.back && d.Paused {
		d.Reason = fmt.Sprintf("%s; the steps up to %d could not be saved", cmp.Or(r.stop.why, r.led.Reason), r.cfg.Progress(r.shards.reached()))
	}
	return r.placement.withNumerics(r.placement.addBackups(d, now))
}

// dueHalt returns the decision that halts an unfinished job after an unrecoverable error, or nil.
func (r *recovery) dueHalt() *ledger.Decision {
	switch {
	case r.led.Finished:
		return nil
	case r.led.Uncounted && !r.led.Stopped:
		return &ledger.Decision{Kind: ledger.Halt, Reason: r.uncounted()}
	case r.halt == "":
		return r.stop.dueFullHalt()
	}
	return &ledger.Decision{Kind: ledger.Halt, Reason: r.halt}
}

// dueWhileHalted returns the decision that takes a halted job off servers that have failed or are leaving, or nil. The
// job stays halted. A new timeline loses nothing, because a resume starts from the same checkpoint.
func (r *recovery) dueWhileHalted(now time.Duration) *ledger.Decision {
	if r.led.Timeline == 0 || r.led.Finished {
		return nil
	}
	if r.placement.broken(now) || r.placement.moveDue(now) {
		if d := r.placement.begin(r.led.Newest(), now); d != nil {
			d.Paused = true
			d.Halted = true
			return r.placement.addBackups(d, now)
		}
	}
	return r.placement.dueFailover(now)
}
