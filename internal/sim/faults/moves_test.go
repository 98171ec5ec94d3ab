package faults

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/round"
	"tributary/internal/server/coord"
)

// spread returns a job without faults on three servers.
func spread(closing round.Closing) Plan {
	p := quietPlan(closing, true)
	p.Servers, p.Shards, p.Workers, p.Ranks, p.Steps, p.CutEvery, p.Old = 3, 3, 3, 4, 60, 5, false
	p.Moves = Moves{All: true, Replace: 3 * time.Second}
	return p
}

// at calls do at the n-th message of a kind.
func (w *world) at(kind wire.Kind, n int, do func()) {
	w.watch = func(_ string, h *wire.Header) {
		if h.Kind == kind {
			if n--; n == 0 {
				w.after(0, do)
			}
		}
	}
}

// The coordinator fails during a step, a round, a checkpoint or a stop, and another server takes over. No rank moves
// and no step is repeated.
func TestCoordinatorMoves(t *testing.T) {
	for _, kind := range []wire.Kind{wire.Push, wire.Staged, wire.Saved, wire.Held} {
		p := spread(round.Closing{Who: round.Decided})
		p.Stop = 2 * time.Second
		w := scene(t, p, func(w *world) {
			w.at(kind, 5, func() { w.leader().live().coord = nil })
		})
		if c := w.counts; c.Leads != 1 || w.auth.led.Moves != 0 || w.auth.led.Since[0] != 1 || c.Timelines != 1 || !w.auth.led.AtStop() {
			t.Errorf("at %v: %+v", kind, c)
		}
	}
}

// Each server is lost for good with its disk, at a moment when it writes a checkpoint.
func TestAnyServerLost(t *testing.T) {
	for i := range 9 {
		p := spread(round.Closing{})
		p.Keep, p.First = 1, true
		w := scene(t, p, func(w *world) {
			w.at(wire.Saved, 10+i/3, func() {
				n := w.servers[i%3]
				n.live().crash()
				clear(n.disk)
			})
		})
		if c := w.counts; c.TakenOver != 1 || c.Views != 1 || w.auth.led.Base.Step == 0 {
			t.Errorf("server %d: %+v", i%3, c)
		}
	}
}

// One or all servers leave, and the job gets another number of shards. No step is repeated.
func TestNoStepTwice(t *testing.T) {
	for name, do := range map[string]func(*world){
		"one leaves": func(w *world) { w.leader().leave(false) },
		"all leave": func(w *world) {
			for _, n := range w.servers {
				n.leave(true)
			}
		},
		"two shards": func(w *world) {
			w.ask(func(c *coord.Coordinator, now time.Duration) []coord.Out {
				outs, _ := c.RequestShards(2, "", now)
				return outs
			})
		},
	} {
		w := scene(t, spread(round.Closing{}), func(w *world) { w.at(wire.Saved, 5, func() { do(w) }) })
		if c := w.counts; c.Timelines < 2 || c.ClosesReplayed > 0 || c.Views != 1 || w.auth.led.Rollbacks > 0 {
			t.Errorf("%s: %+v", name, c)
		}
	}
}
