package coord

import (
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
)

// mostMisses is the number of named steps in a row that may fail. After that, checkpoint.after takes its checkpoint
// through a move, and an extra checkpoint waits for another interval.
const mostMisses = 2

// timedCheckpoints is the part of a coordinator that takes the checkpoints of checkpoint.after and checkpoint.extra. Its
// heartbeat names a step a little ahead, at which the shards take a checkpoint while training continues (C12).
type timedCheckpoints struct {
	*core
	shards    *shardReports
	placement *placement
	stop      *stopping

	took time.Duration // how long the latest checkpoint took, including its copies
	timedTimeline
}

// timedTimeline is the state of timed checkpoints that ends with the timeline.
type timedTimeline struct {
	pace        stepPace
	named       uint64        // the step that heartbeats name, or 0
	misses      int           // the named steps that shards have declined since the latest checkpoint
	regularAt   time.Duration // the time from which checkpoint.after counts
	regularFrom uint64        // Once that time has passed, checkpoints from this step on are regular. Before, it is 0.
	extraAt     time.Duration // the time from which the wait for an extra checkpoint counts
	begun       stepAt        // the latest checkpoint that a shard has begun to write
	third       thirdCopies
}

// reset starts the clocks of a new timeline or a new coordinator.
func (tc *timedCheckpoints) reset() {
	tc.timedTimeline = timedTimeline{}
	tc.restartClocks()
}

func (tc *timedCheckpoints) restartClocks() {
	tc.extraAt = tc.awake
	tc.regularAt = tc.awake
	if tc.led.NewestIsExtra() {
		tc.regularAt -= tc.led.Extra.Trained
	}
}

// applyCheckpoint begins the wait for the checkpoint after the one that d records.
func (tc *timedCheckpoints) applyCheckpoint(d *ledger.Decision) {
	tc.restartClocks()
	tc.awaitThirdCopies()
	tc.misses = 0
	switch {
	case d.Step == tc.begun.step:
		tc.took = tc.awake - tc.begun.at
	case d.Step > tc.begun.step && !tc.stop.underway(): // It was faster than the shards' reports.
		tc.took = 0
	}
	if d.Step >= tc.named {
		tc.named = 0
	}
	if !d.Extra {
		tc.regularFrom = 0
	}
}

// tick requests a checkpoint if one is due. It reports whether it has named a new step.
func (tc *timedCheckpoints) tick(now time.Duration) bool {
	tc.observeThirdCopies(now)
	if tc.cfg.SaveAfter == 0 && tc.cfg.ExtraAfter == 0 || !tc.stop.trains() {
		return false
	}
	tc.observe(now)
	regular := tc.regularFrom != 0
	switch {
	case tc.named != 0:
	case regular && (tc.misses >= mostMisses || !tc.canName()):
		tc.stop.requestToSave(now)
	case tc.awaitsBegun(now):
	case regular, tc.extraDue(now):
		tc.named = tc.nextStep()
		return tc.named != 0
	}
	return false
}

// observe updates the state from the clock and the shards' reports.
func (tc *timedCheckpoints) observe(now time.Duration) {
	if tc.shards.allRun() {
		tc.pace.observe(stepAt{tc.shards.lowest(), now}, tc.notice())
	}
	if tc.regularFrom == 0 && tc.cfg.SaveAfter > 0 && now-tc.regularAt >= tc.cfg.SaveAfter {
		tc.regularFrom = max(tc.shards.lowest(), 1)
		tc.misses = 0
	}
	switch {
	case tc.named == 0:
	case tc.shards.declined() >= tc.named:
		tc.miss(now)
	case tc.named < tc.regularFrom && tc.shards.allSaved(ledger.CheckpointID{Timeline: tc.led.Timeline, Step: tc.named}):
		tc.named = 0 // An extra checkpoint may wait for its copies forever.
	}
	passed := tc.shards.furthest()
	step := tc.periodicUpTo(passed)
	if tc.named <= passed {
		step = max(step, tc.named)
	}
	if step > max(tc.begun.step, tc.led.SavedSteps()) {
		tc.begun = stepAt{step, now}
	}
}

// miss gives up the named step, which a shard has declined.
func (tc *timedCheckpoints) miss(now time.Duration) {
	tc.note("a shard has declined the timed checkpoint at step %d", tc.cfg.Progress(tc.named))
	tc.named = 0
	tc.misses++
	if tc.misses >= mostMisses {
		tc.extraAt = now
	}
}

// periodicUpTo returns the last step of checkpoint.every up to the given one, or 0.
func (tc *timedCheckpoints) periodicUpTo(step uint64) uint64 {
	if tc.cfg.CutEvery == 0 {
		return 0
	}
	return step - step%tc.cfg.CutEvery
}

// awaitsBegun reports whether a checkpoint of checkpoint.every is being written, which makes a timed one unnecessary.
// The wait is limited, because shards may have skipped that checkpoint.
func (tc *timedCheckpoints) awaitsBegun(now time.Duration) bool {
	limit := tc.cfg.SaveAfter
	if tc.regularFrom == 0 {
		limit = tc.extraInterval()
	}
	return tc.periodicUpTo(tc.begun.step) > tc.led.SavedSteps() && now-tc.begun.at < limit
}

// canName reports whether all replicas would take a checkpoint at a named step. The ranks of an asynchronous job meet
// only at a barrier.
func (tc *timedCheckpoints) canName() bool {
	return tc.cfg.Closing.Who != round.Each
}

// notice returns how long before its step a checkpoint is named. It covers a shard's report and a lost heartbeat.
func (tc *timedCheckpoints) notice() time.Duration {
	return min(500*time.Millisecond, max(tc.cfg.SaveAfter, tc.cfg.ExtraAfter))
}

// nextStep returns a step that the shards will probably hear of in time. It returns 0 if the speed of the job is not
// known yet, or if another checkpoint comes first.
func (tc *timedCheckpoints) nextStep() uint64 {
	const mostDoublings = 4
	lead := (2 + tc.pace.steps) << min(tc.misses, mostDoublings)
	step := tc.roundUp(max(tc.shards.reached(), tc.led.Next) + lead)
	step = max(step, tc.roundUp(tc.shards.declined()+1))
	if !tc.pace.known || step >= tc.cfg.Steps || tc.periodicUpTo(step) > tc.shards.lowest() {
		return 0
	}
	return step
}

// stepAt is a step with the time at which the coordinator learned that the job had reached it.
type stepAt struct {
	step uint64
	at   time.Duration
}

// stepPace measures how many steps a job makes in a period.
type stepPace struct {
	from  *stepAt // the start of the current measurement
	steps uint64  // the result of the previous one
	known bool
}

func (p *stepPace) observe(x stepAt, period time.Duration) {
	if p.from != nil {
		if x.step <= p.from.step || x.at-p.from.at < period {
			return
		}
		p.steps = (x.step - p.from.step) * uint64(period) / uint64(x.at-p.from.at)
		p.known = true
	}
	p.from = new(x)
}
