package faults

import (
	"slices"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/round"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/plan"
	"tributary/optim"
)

func (p *Plan) strikesHandovers() bool {
	if p.Backups.HandoverStrikes == 0 {
		return false
	}
	pipe, err := plan.Compile(p.record())
	return err == nil && pipe.Plan().HandsOver
}

// Every kind of job that hands over survives the strikes. FAULT_SEEDS chooses the number of runs of each kind.
func TestHandovers(t *testing.T) {
	runs, from := number(t, "FAULT_SEEDS", uint64(tier.Pick(1, 4, 100))), number(t, "FAULT_FROM", 1)
	var sum Counts
	for _, is := range []func(*Plan) bool{
		func(p *Plan) bool { return p.Broadcast },
		func(p *Plan) bool { return p.Near },
		func(p *Plan) bool { return p.Bundle > 0 },
		func(p *Plan) bool { return p.Push == job.Native },
		func(p *Plan) bool { return p.Rounded },
		func(p *Plan) bool { return p.RankState },
		func(p *Plan) bool { return p.Rule == optim.External },
		func(p *Plan) bool { return p.Closing.Sums },
		(*Plan).hasPreviews,
	} {
		for p := range plansWith(t, from, runs, allFeatures, func(p *Plan) bool { return is(p) && p.strikesHandovers() }) {
			r := run(p, nil)
			if !r.OK {
				t.Errorf("seed %d: %s\n\t%s", p.Seed, r.Fault, r.Plan)
			}
			sum.add(&r.Counts)
			from = p.Seed + 1
		}
	}
	t.Logf("%d handovers and %d strikes at them, up to seed %d", sum.Handovers, sum.HandoverStrikes, from)
	if sum.HandoverStrikes == 0 {
		t.Error("no strike has hit a handover")
	}
}

// handingOver is a quiet job with backups on four servers, which outlasts a loss and a return.
func handingOver() Plan {
	p := withBackups(round.Closing{})
	p.Servers, p.Shards, p.Steps, p.CutEvery, p.Moves.Replace = 4, 4, 200, 20, 2*time.Second
	return p
}

// once calls do as soon as a message is sent while happened reports true.
func (w *world) once(happened func() bool, do func()) {
	w.watch = func(string, *wire.Header) {
		if happened() {
			w.watch = nil
			w.after(0, do)
		}
	}
}

// loseAndReturn crashes the last server, and starts it again after the repair.
func (w *world) loseAndReturn() {
	w.after(2*time.Second, func() { w.servers[3].live().crash() })
	w.after(7*time.Second, w.servers[3].start)
}

func TestServerLeavesAndReturnsWithoutAMove(t *testing.T) {
	w := scene(t, handingOver(), func(w *world) {
		w.loseAndReturn()
		w.once(func() bool { return w.counts.Handovers == 2 }, func() {
			led := &w.auth.led
			if !slices.Equal(led.Nodes(), led.Home.Nodes()) || !slices.Equal(led.BackupNodes(), led.Home.BackupNodes()) {
				t.Errorf("the shards are on %+v, and began on %+v", led.Placement, led.Home)
			}
			if shards := led.LastHandover.Shards; len(shards) != led.Replicas("ps-4") {
				t.Errorf("the return restarts the shards %v", shards)
			}
			w.after(time.Second, func() {
				if slices.ContainsFunc(w.processes(), func(s *server) bool { return len(s.copies) > 0 }) {
					t.Error("a server keeps a copy")
				}
			})
		})
	})
	if c := w.counts; c.Handovers != 2 || c.Timelines != 1 || c.Stops != 0 {
		t.Errorf("%+v", c)
	}
}

// Both former replicas leave a copy, so a return never exposes a shard.
func TestAnyServerFailsDuringAReturn(t *testing.T) {
	for i := range 4 {
		w := scene(t, handingOver(), func(w *world) {
			w.loseAndReturn()
			w.once(func() bool { return w.counts.Handovers == 2 }, func() { w.servers[i].live().crash() })
		})
		if c := w.counts; c.Failovers != 2 || c.Timelines != 1 {
			t.Errorf("server %d: %+v", i, c)
		}
	}
}

func TestLastHolderFailsDuringARepair(t *testing.T) {
	w := scene(t, handingOver(), func(w *world) {
		w.loseAndReturn()
		w.once(func() bool { return w.counts.Handovers == 1 }, func() {
			h := w.auth.led.LastHandover
			w.node(h.From.Owner(h.Shards[0]).Node).failForLong()
		})
	})
	if led := &w.auth.led; led.Rollbacks != 1 || led.Base.Step == 0 || w.counts.Failovers != 1 {
		t.Errorf("%d rollbacks, the last to step %d; %+v", led.Rollbacks, led.Base.Step, w.counts)
	}
}

// With the timeout of default replicas, a machine can stand still for 1.8 s, even the coordinator's.
func TestShortStandstillCausesNoFailover(t *testing.T) {
	p := handingOver()
	p.Backups.Failover = 3 * time.Second
	w := scene(t, p, func(w *world) {
		for i, n := range w.servers {
			w.after(time.Duration(2+3*i)*time.Second, func() { n.live().pause(1800 * time.Millisecond) })
		}
	})
	if c := w.counts; c.Pauses != 4 || c.Failovers != 0 || c.Timelines != 1 {
		t.Errorf("%+v", c)
	}
}
