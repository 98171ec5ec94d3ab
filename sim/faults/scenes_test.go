package faults

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/round"
)

// scene runs a job in which nothing goes wrong but what is planned.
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

// TestStoodStill: the coordinator's process stands still for longer than a silent
// worker is waited for, with all that others say meanwhile in its inbox. Nobody loses
// a rank, and nothing is done twice.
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

// TestOneRestart: a server that dies with all of its shards costs one timeline at most.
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

// TestLongHistory: a job that has made 100,000 decisions goes on as fast as any. A process that
// comes late or comes back needs one message.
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
