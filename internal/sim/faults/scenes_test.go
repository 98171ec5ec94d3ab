package faults

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/round"
)

// scene runs a job whose only faults are those that planned schedules.
func scene(t *testing.T, p Plan, planned func(w *world)) *world {
	t.Helper()
	w, err := newWorld(p, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	planned(w)
	w.begin()
	if w.run(); w.fault != "" {
		t.Fatalf("%s: %s", p, w.fault)
	}
	return w
}

// The coordinator's process pauses for longer than the workers' timeout, while their messages queue in its inbox. No
// worker loses a rank, and no step is repeated.
func TestStoodStill(t *testing.T) {
	for _, closing := range []round.Closing{{}, {Who: round.Decided}} {
		p := quietPlan(closing, true)
		p.Workers, p.Ranks, p.Steps = 4, 4, 200
		w := scene(t, p, func(w *world) {
			for _, at := range []time.Duration{time.Second, 12 * time.Second} {
				w.after(at, func() { w.leader().newest().pause(10 * time.Second) })
			}
		})
		if w.counts.Views != 1 || w.counts.Timelines != 1 || w.counts.Pauses != 2 {
			t.Errorf("%v: %+v, want one view and one timeline", closing, w.counts)
		}
	}
}

// A server that dies with all of its shards causes at most one rollback.
func TestOneRestart(t *testing.T) {
	p := quietPlan(round.Closing{}, true)
	p.Shards, p.Steps, p.CutEvery = 7, 200, 20
	w := scene(t, p, func(w *world) {
		for i := range 6 {
			w.after(time.Duration(2+3*i)*time.Second, func() {
				if !w.auth.led.Finished {
					w.servers[i%len(w.servers)].fail()
				}
			})
		}
	})
	if begun := w.counts.Timelines; begun < 2 || begun > 1+w.counts.ServerCrashes {
		t.Errorf("%d timelines, %d restarts", begun, w.counts.ServerCrashes)
	}
}

// A job with 100,000 decisions continues as fast as any other. A process that joins late or returns needs one message
// to catch up.
func TestLongHistory(t *testing.T) {
	p := quietPlan(round.Closing{}, true)
	p.Servers, p.Shards, p.Workers, p.Ranks, p.Late, p.Steps, p.Old = 1, 1, 1, 2, 1, 100, true
	var told int
	w := scene(t, p, func(w *world) {
		w.watch = func(_ string, h *wire.Header) {
			if h.Kind == wire.AskNews {
				told++
			}
		}
		w.after(3*time.Second, w.workers[0].fail)
	})
	if w.now > 30*time.Second || w.auth.led.N > 100_020 || told > 20 {
		t.Errorf("ended after %v with decision %d and %d questions", w.now, w.auth.led.N, told)
	}
}
