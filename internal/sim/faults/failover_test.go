package faults

import (
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/round"
)

// withBackups is a quiet job with backups on three servers.
func withBackups(closing round.Closing) Plan {
	p := spread(closing)
	p.Steps, p.Backups, p.Moves.Replace = 40, Backups{Failover: time.Second}, 10*time.Second
	return p
}

// Each server is killed in mid-step. The job makes a new step within 2 s of virtual time, or 3.5 s if the server ran the
// coordinator, and repeats none.
func TestFailoverTime(t *testing.T) {
	for _, closing := range []round.Closing{{}, {Who: round.Decided}, {Sums: true}} {
		for i := range 3 {
			var took, limit time.Duration
			w := scene(t, withBackups(closing), func(w *world) {
				w.at(wire.Push, 300+7*i, func() {
					n, killed, made := w.servers[i], w.now, w.stepsMade()
					if limit = 2 * time.Second; n == w.leader() {
						limit = 3500 * time.Millisecond
					}
					n.live().crash()
					var look func()
					look = func() {
						if took = w.now - killed; w.stepsMade() <= made+1 {
							w.after(10*time.Millisecond, look)
						}
					}
					look()
				})
			})
			t.Logf("%v, server %d: %v of %v", closing, i, took, limit)
			if c := w.counts; took == 0 || took > limit || c.Failovers != 1 || c.Timelines != 1 || c.Views != 1 {
				t.Errorf("%v, server %d: a new step after %v, want %v at most; %+v", closing, i, took, limit, c)
			}
		}
	}
}

// The servers fail one after the other, and each is back before the next fails. Repairs repeat no step.
func TestEveryServerFailsInTurn(t *testing.T) {
	p := withBackups(round.Closing{})
	p.Steps = 300
	w := scene(t, p, func(w *world) {
		for i, n := range w.servers {
			w.after(time.Duration(2+6*i)*time.Second, func() {
				n.live().crash()
				w.after(3*time.Second, n.start)
			})
		}
	})
	if c := w.counts; c.Failovers != 3 || c.Repairs != 3 || c.ClosesReplayed > 0 || w.auth.led.Rollbacks > 0 {
		t.Errorf("%+v", c)
	}
}

// A primary wakes up minutes after it was replaced. It drops its shards, and its server gets backups again.
func TestOldPrimaryWakesUp(t *testing.T) {
	p := withBackups(round.Closing{})
	p.Servers, p.Steps = 2, 100
	var old []*driven
	w := scene(t, p, func(w *world) {
		w.after(2*time.Second, func() {
			s := w.leader().live()
			old = append(old, s.shards...)
			s.pause(2 * time.Minute)
		})
		w.after(5*time.Second, func() { // The workers wait, so that the job is still running then.
			for _, n := range w.workers {
				n.newest().pause(2 * time.Minute)
			}
		})
	})
	for _, s := range w.processes() {
		for k, r := range s.shards {
			if r != nil && r == old[k] {
				t.Errorf("%s still runs its old replica of shard %d", s.name, k)
			}
		}
	}
	if c := w.counts; c.Failovers != 1 || c.Repairs != 1 || c.ClosesReplayed > 0 || w.auth.led.Rollbacks > 0 {
		t.Errorf("%+v", c)
	}
}

// Two of three servers fail at once, so some shard loses both replicas.
func TestBothReplicasLost(t *testing.T) {
	p := withBackups(round.Closing{})
	p.Shards = 6
	w := scene(t, p, func(w *world) {
		w.at(wire.Saved, 30, func() {
			for _, n := range w.servers[:2] {
				n.live().crash()
				w.after(3*time.Second, n.start)
			}
		})
	})
	if c := w.counts; w.auth.led.Rollbacks != 1 || w.auth.led.Base.Step == 0 || c.BothLost == 0 {
		t.Errorf("%+v", c)
	}
}

// Half of the plans of every kind have backups.
func TestPlansWithBackups(t *testing.T) {
	for _, kind := range []uint64{0, Learners, Nodes, Registered, Private, Shared} {
		n := 0
		for seed := range uint64(200) {
			if p := NewPlan(kind | seed); p.hasBackups() {
				n++
			}
		}
		if n < 75 || n > 125 {
			t.Errorf("seeds with the bits %#x: %d of 200 have backups", kind, n)
		}
	}
}
