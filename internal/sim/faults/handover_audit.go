package faults

import (
	"slices"

	"tributary/internal/core/ledger"
)

// holder is a server process that has had a copy of a shard.
type holder struct {
	server ledger.Server
	part   ledger.Part
}

// hasState reports whether the replica of shard k on server o has got the state from which it starts.
func (a *audit) hasState(k int, o ledger.Server) bool {
	led := &a.w.auth.led
	if !led.LastHandover.Has(k) {
		return true
	}
	id := ledger.CheckpointID{Timeline: led.Timeline, Step: led.LastHandover.Step}
	return a.holders[holder{o, ledger.Part{Cut: id, Shard: k}}]
}

// keepsState reports whether server o survives, and has the state of shard k or can fetch it.
func (w *world) keepsState(k int, o ledger.Server) bool {
	return w.survives(o) && (w.audit.hasState(k, o) || slices.ContainsFunc(w.auth.led.LastHandover.From.Pair(k), w.survives))
}

// checkSurvivors checks that the failover d leaves no shard to a replica without its state.
func (a *audit) checkSurvivors(d *ledger.Decision) {
	for k := range d.Owners {
		if len(d.Pair(k)) == 1 && !a.hasState(k, d.Owner(k)) {
			a.w.fail("decision %d leaves shard %d to %s, which has not loaded its state", d.N, k, d.Owner(k).Node)
		}
	}
}

// checkBarrier checks that every chunk is at the step of the handover d.
func (a *audit) checkBarrier(d *ledger.Decision) {
	led := &a.w.auth.led
	for chunk := range a.w.layout.Chunks() {
		if at := max(a.stepIn(led.Base, chunk), a.stops.applied[bucketOf{led.Timeline, chunk}]); at != d.Step {
			a.w.fail("shards are handed over before step %d, and chunk %d is at step %d", d.Step, chunk, at)
		}
	}
}

// checkFence checks that the replica r of shard k may close a step: no handover has given that step to its successors.
func (a *audit) checkFence(r *driven, k int, step uint64) {
	led := &a.w.auth.led
	h := led.LastHandover
	if h.Has(k) && r.log.timeline == led.Timeline && r.Epoch() < h.Decision && step >= h.Step {
		a.w.fail("an old replica of shard %d closes step %d after its handover", k, step)
	}
}
