package faults

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/coord"
)

// timedCheckpoints holds checkpoint.after and the shortest wait of checkpoint.extra. Zero means none. Both are below what
// a job file allows, because simulated jobs are short.
type timedCheckpoints struct{ after, extra time.Duration }

// drawTimed gives half of the plans timed checkpoints.
func (p *Plan) drawTimed(d *dice) {
	if d.chance(0.3) {
		p.timed.after = 50 * time.Millisecond << d.pick(0, 5)
	}
	if d.chance(0.3) {
		p.timed.extra = 10 * time.Millisecond << d.pick(0, 4)
	}
}

// configureTimed gives a coordinator the plan's timed checkpoints, as far as the job allows them.
func (w *world) configureTimed(cfg *coord.Config) {
	if w.pipe.Spec.CanCheckpointAnyStep() {
		cfg.SaveAfter = w.plan.timed.after
	}
	if w.pipe.Spec.CanCheckpointWhileTraining() {
		cfg.ExtraAfter = w.plan.timed.extra
	}
}

// timedCheckpoint counts the checkpoint that d is about to record if it is a timed one. It checks that an extra one has
// its copies, and neither stands for a regular checkpoint nor displaces one.
func (a *audit) timedCheckpoint(d *ledger.Decision) {
	w, led := a.w, a.w.auth.led
	required := d.Step == w.plan.Steps || w.plan.CutEvery > 0 && d.Step%w.plan.CutEvery == 0 || led.Stopped && d.Step == led.StopAt
	if !required {
		w.counts.TimedCuts++
	}
	if !d.Extra {
		return
	}
	w.counts.ExtraCuts++
	if required || d.Single {
		w.fail("the checkpoint at step %d is marked as extra, although it is required or has one copy", d.Step)
	}
	after := led
	after.Apply(d)
	for _, id := range led.Cuts {
		displaced := id == led.Fallback.Cut && led.Fallback.Displaced || id == led.Copied.Cut && led.Copied.Displaced
		named := d.Fallback != nil && id == *d.Fallback || d.Copied != nil && id == *d.Copied
		if slices.Contains(after.Cuts, id) != (id != led.Extra.Cut && !displaced || named) {
			w.fail("the extra checkpoint at step %d changes the retained ones from %v to %v", d.Step, led.Cuts, after.Cuts)
		}
	}
}
