package faults

import (
	"fmt"
	"io"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/replica"
	"tributary/internal/core/round"
	"tributary/internal/server/roster"
	"tributary/shard"
)

// withoutFaults returns the same job on the same machines with no fault.
func (p Plan) withoutFaults() Plan {
	p.Late, p.Stop, p.Resume, p.Old, p.Moves = 0, 0, false, false, Moves{}
	p.Tables.Memory, p.Operator, p.Followers = 0, Operator{}, Followers{}
	p.timed = timedCheckpoints{}
	p.third.step = 0
	p.Study = Study{Steered: p.Study.Steered}
	p.Faults = Faults{MinDelay: time.Millisecond, MaxDelay: time.Millisecond}
	p.Backups = Backups{Failover: p.Backups.Failover}
	return p
}

// waitsByDesign reports whether the job's settings make steps wait for a timer even without faults.
func (p *Plan) waitsByDesign() bool {
	return p.Waits.Grace > 0 || p.Waits.Deadline > 0 || p.Waits.Spread > 0 || p.DiLoCo.Fragments > 0
}

// checkNoTimers checks that a job without faults never needs a retry or a timeout. Once the job runs and its ranks have
// stopped moving between workers, all clocks stop, so that no timer expires. The job must still complete every step.
func checkNoTimers(p Plan, trace io.Writer) error {
	p = p.withoutFaults()
	p.Faults.ShardsLag = 40 * time.Millisecond         // so that pushes often reach a shard before their round opens
	p.Steps, p.Late = 40*p.Phases, p.Ranks+1-p.Workers // more workers than ranks, so that each sits out some rounds
	if p.MinAvailable > 0 {
		p.Late = p.Clients - p.Workers // The job lets at most p.Clients workers register.
	}
	w, err := newWorld(p, nil, trace)
	if err != nil {
		return err
	}
	w.plan.Workers = len(w.workers) // all start with the job
	w.detours = detours{}
	for _, n := range w.servers { // The first worker reaches only the broker, which does not count as a fault.
		w.detours[[2]string{n.name, w.workers[0].name}] = true
	}
	w.printf("the same job without faults")
	stopped, changes, changed := false, uint64(0), time.Duration(0)
	complete := false
	var watch func()
	watch = func() {
		made := w.stepsMade()
		led := &w.auth.led
		budgetSpent := p.isPrivate() && led.Stopped && !led.Moving && made == led.StopAt // Rounds that a resume has undone stay charged.
		if made == w.plan.Steps || budgetSpent {
			complete = true // The check covers the steps, not the final checkpoint.
			return
		}
		if n := w.counts.Views + w.counts.Timelines; n != changes {
			changes, changed = n, w.now
		}
		if made < 2 && w.plan.Closing.Who == round.Each { // Keep the clocks running: some asynchronous ranks may still be looking for a shard.
			changed = w.now
		}
		// A study's rounds wait for checkpoints, and those wait until a new coordinator knows which servers exist.
		gathers := p.MinAvailable > 0 && p.CutEvery == 1 && w.now < 2*roster.Gather
		if made > 0 && w.now > changed+500*time.Millisecond && !gathers && !stopped {
			stopped = true
			w.stopClocks()
		}
		if stopped && w.now > w.moved+5*time.Second {
			w.fail("step %d waits for a retry or a timeout: %s", made, w.blame())
		}
		w.after(10*time.Millisecond, watch)
	}
	w.begin()
	watch()
	w.runUntil(func() bool { return complete || w.finished() })
	if w.fault != "" && w.stepsMade() < w.plan.Steps {
		return fmt.Errorf("without faults: %s", w.fault)
	}
	return nil
}

// stepsMade returns the number of steps that all shards have applied.
func (w *world) stepsMade() uint64 {
	var made []uint64
	for _, s := range w.processes() {
		for _, sh := range s.shards {
			if sh != nil && sh.Role() != replica.Backup {
				lo, _ := sh.Shard().Versions()
				if w.plan.Closing.Who == round.Each { // In an asynchronous job, each rank's gradient creates a version.
					lo /= uint64(w.plan.Ranks)
				}
				made = append(made, lo)
			}
		}
	}
	if len(made) < w.plan.Shards {
		return 0
	}
	return slices.Min(made)
}

// stopClocks makes time stand still for all processes. Messages, computations and writes still complete.
func (w *world) stopClocks() {
	w.printf("all clocks stop")
	stop := func(p *proc) { p.skew, p.rate = p.clock(), 0 }
	for _, s := range w.processes() {
		stop(&s.proc)
	}
	for _, n := range w.workers {
		for _, x := range n.procs {
			stop(&x.proc)
		}
	}
}

// excuseEarlyPull allows the one retry that a job without faults may need. After a resume, a pull can reach the replica r
// before the decision that begins its timeline, and is refused. If clocks stand still, only that worker's clock jumps
// ahead, once the decision has arrived.
func (w *world) excuseEarlyPull(r *driven, m *wire.Message) {
	const overdue = 500 * time.Millisecond // This exceeds a retry's delay, and is below all timeouts.
	if m.Kind != wire.Pull || m.Timeline < 2 || r.Role() == replica.Backup || m.Timeline <= r.Shard().Ledger().Timeline {
		return
	}
	for _, n := range w.workers {
		for _, x := range n.procs {
			if n.name == m.Worker && x.rate == 0 {
				later := x.skew + overdue
				w.after(2*w.plan.Faults.ShardsLag, func() { x.skew = max(x.skew, later) })
			}
		}
	}
}

// broadcast sends parameters of shard k as a real server does. Workers with a direct connection get them unless
// they are excepted. All get them through the broker if a worker without such a connection serves a rank.
func (s *server) broadcast(k int, o *shard.Out) {
	w, broker := s.w, false
	for _, m := range s.shards[k].Shard().Ledger().Ranks {
		broker = broker || w.detours.has(s.name, m.Worker) && !slices.Contains(o.Except, m.Worker)
	}
	for _, n := range w.workers {
		if broker || !w.detours.has(s.name, n.name) && !slices.Contains(o.Except, n.name) {
			s.send(n.name, &o.H, o.Tail, o.Stays, n.hear)
		}
	}
}
