package coord

import (
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

const (
	// handoverPatience is how long a handover may be due, beyond the steps that lead to it, before the job moves instead.
	handoverPatience = time.Minute
	// barrierPatience is how long all shards may wait at the barrier, as for a checkpoint, before a later step is tried.
	barrierPatience = time.Second
)

// handovers is the part of a coordinator that chooses the step before which shards get new replicas (C13). For such a job
// it also keeps a further worker from taking ranks in the middle of a step.
type handovers struct {
	*core
	shards    *shardReports
	placement *placement
	stop      *stopping
	timed     *timedCheckpoints

	handoverTimeline
}

// handoverTimeline is the state of handovers that ends with the timeline.
type handoverTimeline struct {
	dueSince time.Duration // since when a handover has been due; 0: none is
	givenUp  bool          // The job needs a move for it.

	open     stepAt        // the step that the job is computing
	stepTook time.Duration // the duration of the step before it; 0: unknown

	// A copy lacks the previous step and the staged pushes, on which a rank's new worker may rely. So a handover needs one
	// whole step under the present rank assignment. Under assignment number view, it can come before step earliest.
	view, earliest uint64
}

func (ho *handovers) reset() { ho.handoverTimeline = handoverTimeline{} }

func (ho *handovers) applyHandover() { ho.dueSince = 0 }

// delay extends the wait for a handover by the excused time.
func (ho *handovers) delay(excused time.Duration) {
	if ho.dueSince != 0 {
		ho.postpone(&ho.dueSince, excused)
	}
}

// observeProgress follows the job's steps, after a shard has reported progress p under the given rank assignment.
func (ho *handovers) observeProgress(view uint64, p *wire.Progress, now time.Duration) {
	if !ho.cfg.HandsOver {
		return
	}
	if view > ho.view || view == ho.view && p.Lo+2 < ho.earliest {
		ho.view = view
		ho.earliest = p.Lo + 2
	}
	if p.Lo < ho.open.step+ho.cfg.Phases {
		return
	}
	lowest := ho.shards.lowest()
	if step := lowest - lowest%ho.cfg.Phases; step > ho.open.step {
		if ho.open.at != 0 {
			ho.stepTook = (now - ho.open.at) / time.Duration((step-ho.open.step)/ho.cfg.Phases)
		}
		ho.open = stepAt{step, now}
	}
}

// expected reports whether a handover is underway or may follow, so that the job needs no move to get new replicas.
func (ho *handovers) expected(now time.Duration) bool {
	p := ho.placement
	if ho.givenUp || !p.canHandOver() {
		return false
	}
	isTooEarly := !p.allHeard(now) || ho.cfg.Replace > 0 && p.awaitsFailedServer(now) != ""
	return isTooEarly || ho.shards.restarting() != nil || p.nextHandover(0, now) != nil
}

// tick sets, moves or removes the barrier. deserted is true if the job lacks a worker for its next step.
func (ho *handovers) tick(deserted bool, now time.Duration) {
	if !ho.stop.trains() || ho.shards.restarting() != nil || ho.placement.nextHandover(0, now) == nil {
		ho.dueSince = 0
		ho.givenUp = false
		ho.stop.setBarrier(0)
		return
	}
	if ho.dueSince == 0 {
		ho.dueSince = max(now, 1)
	}
	ho.givenUp = deserted || now-ho.dueSince > handoverPatience+4*ho.stepTook
	ho.stop.setBarrier(ho.nextBarrier(now))
}

// nextBarrier returns the step before which the shards should wait, or 0 if there is none.
func (ho *handovers) nextBarrier(now time.Duration) uint64 {
	if ho.givenUp || !ho.shards.allRun() || ho.view != ho.led.View {
		return 0
	}
	step := ho.stop.barrier
	if step == 0 || step <= ho.open.step && now-ho.open.at > barrierPatience {
		step = max(ho.shards.reached(), ho.shards.lowest()+1)
	}
	step = ho.roundUp(max(step, ho.earliest))
	if step == ho.timed.named || step == ho.timed.periodicUpTo(step) && ho.cfg.CutEvery > ho.cfg.Phases {
		step += ho.cfg.Phases // The shards would wait for that checkpoint.
	}
	if step >= ho.cfg.Steps {
		return 0
	}
	return step
}

// due returns the handover once all shards wait at the barrier.
func (ho *handovers) due(now time.Duration) *ledger.Decision {
	step := ho.stop.barrier
	if !ho.stop.atBarrier() || ho.view != ho.led.View || step < ho.earliest {
		return nil
	}
	periodic := ledger.CheckpointID{Timeline: ho.led.Timeline, Step: ho.timed.periodicUpTo(step)}
	if periodic.Step > ho.led.SavedSteps() && !ho.shards.allSaved(periodic) { // A new replica would not report its file.
		return nil
	}
	return ho.placement.nextHandover(step, now)
}

// isMidStep reports whether a further worker, which has waited since the given time, would delay the open step if it got
// ranks now. That is not so at the beginning of a step that it has waited for, or if the step takes unusually long.
func (ho *handovers) isMidStep(since, now time.Duration) bool {
	lasts := now - ho.open.at
	handsOver := ho.stop.barrier == ho.open.step || ho.shards.restarting() != nil
	isLate := since > ho.open.at || lasts > ho.stepTook/4
	return ho.stop.trains() && lasts < 2*ho.stepTook && (isLate || handsOver)
}

// nextStep returns the next step that begins an update and follows no handover.
func (ho *handovers) nextStep() uint64 {
	step := ho.open.step + ho.cfg.Phases
	if step == ho.stop.barrier {
		step += ho.cfg.Phases
	}
	return step
}
