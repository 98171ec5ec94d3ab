package faults

import (
	"fmt"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/core/snapshot"
	"tributary/shard"
)

// stopsAudit tracks committed steps across stops in place, in which shards save their chunks without finishing the
// step. A chunk may then be ahead of the checkpoint's step, and slower ranks of an asynchronous job behind it.
type stopsAudit struct {
	bases   map[uint64]ledger.CheckpointID // the checkpoint from which each timeline began
	ahead   map[chunkIn]uint64             // the versions of chunks that were saved ahead of their checkpoint
	applied map[bucketOf]uint64            // the highest step that a chunk has applied in a timeline, plus 1
	grads   map[counted][]float32          // an asynchronous job's whole gradients; the key's chunk is always 0
	uneven  map[ledger.CheckpointID]bool   // the checkpoints of asynchronous stops in place
}

type chunkIn struct {
	id    ledger.CheckpointID
	chunk int
}

func newStopsAudit() stopsAudit {
	return stopsAudit{map[uint64]ledger.CheckpointID{}, map[chunkIn]uint64{}, map[bucketOf]uint64{}, map[counted][]float32{}, map[ledger.CheckpointID]bool{}}
}

// saves records which chunks of the checkpoint in o are ahead of its step, and whether ranks may be behind it.
func (a *audit) saves(led *ledger.State, o *shard.Out) {
	for _, p := range o.Sections {
		if p.Name == snapshot.Ahead {
			a.w.counts.Ahead++
			a.stops.ahead[chunkIn{o.Cut, p.Lo / a.w.layout.ChunkLen}] = o.Cut.Step - o.Cut.Step%a.w.plan.Phases + uint64(p.F64[0])
		}
	}
	if a.w.plan.Closing.Who == round.Each && led.StoppedInPlace() && o.Cut.Step == led.StopAt {
		a.w.counts.Uneven++
		a.stops.uneven[o.Cut] = true
	}
}

// stepIn returns the first step that a chunk has not yet applied in checkpoint id.
func (a *audit) stepIn(id ledger.CheckpointID, chunk int) uint64 {
	return max(id.Step, a.stops.ahead[chunkIn{id, chunk}])
}

// rankStepIn returns the first step of a rank that a chunk has not applied in checkpoint id. For an asynchronous stop
// in place, it counts the steps that shards have logged, so that it does not depend on what they claim to have saved.
func (a *audit) rankStepIn(id ledger.CheckpointID, chunk, rank int) uint64 {
	if !a.stops.uneven[id] {
		return a.stepIn(id, chunk)
	}
	step := a.rankStepIn(a.stops.bases[id.Timeline], chunk, rank)
	for a.counted[counted{id.Timeline, input{chunk, step, rank}}] {
		step++
	}
	return step
}

// unevenness returns what the ledger must say about the ranks' steps in checkpoint id of an asynchronous job.
func (a *audit) unevenness(id ledger.CheckpointID) (u ledger.Uneven) {
	for chunk := range a.w.layout.Chunks() {
		for rank := range a.w.plan.Ranks {
			if step := a.rankStepIn(id, chunk, rank); step < id.Step {
				u.Cut, u.Behind = id, max(u.Behind, id.Step-step)
			}
			u.Split = u.Split || a.rankStepIn(id, chunk, rank) != a.rankStepIn(id, 0, rank)
		}
	}
	return u
}

// skipsNoStep checks that the ledger of an asynchronous job knows which steps its latest checkpoint lacks, and that a
// finished job lacks none. [audit.closes1] checks that each rank continues with exactly its next step.
func (a *audit) skipsNoStep(led *ledger.State) {
	id := led.Newest()
	if !a.stops.uneven[id] {
		return
	}
	if got, want := led.Unevenness(id), a.unevenness(id); got != want || led.Finished && want.Behind > 0 {
		a.w.fail("ranks skip steps: the checkpoint is %+v, recorded as %+v, finished: %v", want, got, led.Finished)
	}
}

// committed returns the number of steps that the current timeline has committed. In an asynchronous job it returns the
// number of steps that the fastest rank has made.
func (a *audit) committed(led *ledger.State) uint64 {
	lo, hi := a.w.plan.Steps, uint64(0)
	for chunk := range a.w.layout.Chunks() {
		step := max(a.stepIn(led.Base, chunk), a.stops.applied[bucketOf{led.Timeline, chunk}])
		lo, hi = min(lo, step), max(hi, step)
	}
	return [...]uint64{round.Everybody: lo, round.Decided: led.Next, round.Each: hi}[a.w.plan.Closing.Who]
}

// auditCommands checks that a new timeline, which decision d is about to begin, loses no committed step. The check
// applies if the job resumes from a completed stop, or if an operator's commands are the schedule's only faults.
func (w *world) auditCommands(d *ledger.Decision) {
	led := &w.auth.led
	if d.Kind != ledger.Begin || led.Timeline == 0 || led.Halted && !led.AtStop() || !w.plan.Operator.Alone && !(led.AtStop() && d.Step == led.StopAt) {
		return
	}
	if committed := w.audit.committed(led); committed > d.Step && len(w.audit.rotten) == 0 {
		w.fail("an operator's command loses the committed steps from %d to %d", d.Step, committed)
	}
}

// computedIn returns the timeline in which the input's chunk took the input's step: the given timeline, or an earlier
// one whose checkpoint it descends from. It also reports whether that step included the input's rank.
func (a *audit) computedIn(timeline uint64, in input) (uint64, bool) {
	for timeline != 0 && in.step < a.rankStepIn(a.stops.bases[timeline], in.chunk, in.rank) {
		timeline = a.stops.bases[timeline].Timeline
	}
	return timeline, a.counted[counted{timeline, in}]
}

// checkCheckpoint compares a checkpoint with the run without faults, and returns the first difference or "". If
// asynchronous ranks are at different steps, it compares with plain SGD on exactly the gradients that were applied.
func (a *audit) checkCheckpoint(id ledger.CheckpointID, got *state) string {
	w, p := a.w, &a.w.plan
	if !a.stops.uneven[id] || a.unevenness(id).Behind == 0 {
		return a.golden.cuts[id.Step-id.Step%p.Phases].diff(got)
	}
	for i, want := range initialState(w).f32["params"] {
		for n := range id.Step * uint64(p.Ranks) {
			in := input{i / w.layout.ChunkLen, n / uint64(p.Ranks), int(n % uint64(p.Ranks))}
			timeline, applied := a.computedIn(id.Timeline, in)
			if g := a.stops.grads[counted{timeline, input{0, in.step, in.rank}}]; applied && g != nil {
				want -= float32(p.LR) * g[i]
			}
		}
		if x := got.f32["params"][i]; x != want && !w.layout.Find(i).Buffer {
			return fmt.Sprintf("params[%d] is %v, and the applied gradients make %v", i, x, want)
		}
	}
	return ""
}
