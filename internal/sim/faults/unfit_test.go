package faults

import (
	"strings"
	"testing"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/test/tier"
)

// halfFailures are the faults that make a server unfit, with the time within which a job with backups must train again.
var halfFailures = map[string]struct {
	begin  func(*server, time.Duration)
	within time.Duration
}{
	"disk":      {(*server).hangDisk, 45 * time.Second},
	"read-only": {(*server).failWrites, 45 * time.Second},
	"link":      {(*server).dropLarge, 15 * time.Second},
}

// Each server in turn becomes unfit for good. Only that server is taken out, and the others get the new backups.
func TestUnfitServerIsReplaced(t *testing.T) {
	for name, fault := range halfFailures {
		for i := range 3 {
			p := withBackups(round.Closing{})
			p.Steps = 500
			var stood, later uint64
			w := scene(t, p, func(w *world) {
				w.after(2*time.Second, func() {
					fault.begin(w.servers[i].live(), time.Hour)
					w.after(4*time.Second, func() { stood = w.stepsMade() })
					w.after(fault.within, func() { later = w.stepsMade() })
				})
			})
			led, unfit := &w.auth.led, w.servers[i].name
			if f := led.LastFailover; w.counts.Failovers != 1 || f.Node != unfit || f.Cause != ledger.Unfit || led.Rollbacks > 0 {
				t.Errorf("%s of %s: %d failovers, the last %+v; %d rollbacks", name, unfit, led.Failovers, f, led.Rollbacks)
			}
			if later <= stood+2*p.CutEvery || w.counts.Repairs != 1 || led.Has(unfit) || w.leader().name == unfit {
				t.Errorf("%s of %s: step %d, then %d; %d repairs; servers %v", name, unfit, stood, later, w.counts.Repairs, led.Servers)
			}
		}
	}
}

// A job without backups gives up on one server after another, and trains on the others within a minute.
func TestJobLeavesUnfitServer(t *testing.T) {
	for name, fault := range halfFailures {
		for i := range 3 {
			p := withBackups(round.Closing{})
			p.Steps, p.Backups = 100, Backups{}
			var stood, saved uint64
			w := scene(t, p, func(w *world) {
				w.after(2*time.Second, func() {
					fault.begin(w.servers[i].live(), time.Hour)
					w.after(4*time.Second, func() { stood = w.stepsMade() })
					w.after(fault.within+5*time.Second, func() { saved = w.auth.led.SavedSteps() })
				})
			})
			if w.now < 7*time.Second+fault.within { // The job has finished by then.
				saved = w.auth.led.SavedSteps()
			}
			if led := &w.auth.led; saved <= stood || led.Rollbacks != 1 || led.Has(w.servers[i].name) {
				t.Errorf("%s of server %d: step %d, then %d; %d rollbacks; %v", name, i, stood, saved, led.Rollbacks, led.Servers)
			}
		}
	}
}

// The servers share a volume that pauses. They notice that, and its end, at different times.
func TestSharedVolumePauses(t *testing.T) {
	for _, begin := range []func(*server, time.Duration){(*server).hangDisk, (*server).failWrites} {
		p := withBackups(round.Closing{})
		p.Steps, p.Backups, p.Moves.Replace = 100, Backups{}, 3*time.Second
		w := scene(t, p, func(w *world) {
			for i, n := range w.servers {
				w.after(time.Duration(2+2*i)*time.Second, func() { begin(n.live(), time.Minute) })
			}
		})
		if w.now < time.Minute || w.counts.Timelines != 1 {
			t.Errorf("%d timelines in %v", w.counts.Timelines, w.now)
		}
	}
}

// A job that cannot repeat its steps waits for an unfit server, names it, and loses nothing.
func TestJobWaitsForUnfitServer(t *testing.T) {
	for name, fault := range halfFailures {
		p := withBackups(round.Closing{Who: round.Decided})
		p.Steps, p.Backups, p.Recompute = 100, Backups{}, false
		var said string
		w := scene(t, p, func(w *world) {
			w.after(2*time.Second, func() { fault.begin(w.servers[1].live(), time.Minute) })
			w.after(time.Minute, func() {
				s := w.leader().live()
				said = s.coord.Status(s.clock()).WaitingFor.String()
			})
		})
		if !strings.HasPrefix(said, w.servers[1].name+", which is unfit") || !strings.Contains(said, name) || w.counts.Timelines != 1 {
			t.Errorf("%s: the job waits for %q, and has %d timelines", name, said, w.counts.Timelines)
		}
	}
}

// An unfit server meets all other faults.
func TestPlansWithUnfitServer(t *testing.T) {
	for seed, left := number(t, "FAULT_FROM", 1), tier.Pick(1, 16, 120); left > 0; seed++ {
		kinds := []uint64{0, 0, 0, Learners, Nodes, Registered, Private, Shared}
		if p := NewPlan(kinds[seed%8] | seed); p.Faults.Unfit > 0 {
			left--
			if r := run(p, nil); !r.OK {
				t.Errorf("%s: %s", r.Replay, r.Fault)
			}
		}
	}
}
