package faults

import (
	"slices"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/server/coord"
)

// Operator describes the commands (stop, drain, rebalance and so on) that a simulated operator gives while workers are
// absent, paused or hanging. The workers return only when a command has completed.
type Operator struct {
	Commands int
	// Alone means that the schedule has no other faults. No step may then be lost, and every command must complete.
	Alone bool
}

// drawOperator adds an operator to a third of the plans. In half of those it removes all other faults.
func (p *Plan) drawOperator(d *dice) {
	if !d.chance(0.33) {
		return
	}
	p.Stop, p.Resume, p.Operator = 0, false, Operator{Commands: d.pick(1, 4), Alone: d.chance(0.5)}
	if f := p.Faults; p.Operator.Alone {
		p.Faults = Faults{MinDelay: f.MinDelay, MaxDelay: f.MaxDelay, Disk: f.Disk, Skew: f.Skew, Link: f.Link}
		p.Moves, p.Backups = Moves{Joining: p.Moves.Joining, All: p.Moves.All, Replace: p.Moves.Replace}, Backups{Failover: p.Backups.Failover, Lag: p.Backups.Lag}
	}
}

// commandTime is how long the operator waits for a command to complete.
const commandTime = 4 * time.Minute

// operate gives the requested number of commands in turn. Before each it waits for training and disturbs the workers.
func (w *world) operate(commands int) {
	led := &w.auth.led
	if commands == 0 {
		return
	}
	if led.Timeline == 0 || led.Rests() || led.Stopped || w.chance(0.8) {
		w.after(w.between(0, 200*time.Millisecond), func() { w.operate(commands) })
		return
	}
	w.operating = true
	all, how := w.chance(0.6), w.intn(4)
	if w.plan.Closing.Who != round.Decided && w.chance(0.5) { // In these modes a crash may leave a step half applied.
		all, how = true, 0
	}
	for _, n := range w.workers {
		if all || w.chance(0.5) {
			w.after(w.between(0, 100*time.Millisecond), func() { n.goAway(how) })
		}
	}
	w.after(w.between(100*time.Millisecond, 3*time.Second), func() {
		done := func() {
			w.operating = false
			w.operate(commands - 1)
		}
		if w.chance(0.4) {
			w.stopAndResume(done)
			return
		}
		w.command(func() {
			w.recallWorkers()
			done()
		})
	})
}

// goAway takes the node's workers out of the job until [world.recallWorkers]. The argument selects the fault: 0 crashes
// them in mid-push, 1 makes them leave, 2 pauses them, and with 3 they send heartbeats but compute nothing.
func (n *workerNode) goAway(how int) {
	n.away = true
	for _, x := range slices.Clone(n.procs) {
		switch how {
		case 0: // The first worker may send only part of its push, so that only some chunks apply the step.
			x.doomed = true
			x.after(300*time.Millisecond, func() { x.crash(); n.restart() })
		case 1:
			x.leave()
		case 2:
			x.pause(n.w.between(time.Second, 30*time.Second))
		}
	}
}

func (w *world) recallWorkers() {
	for _, n := range w.workers {
		if n.away {
			n.away = false
			n.restart()
		}
	}
}

// command drains, restarts or kills a server, or gives the job another placement. It calls done when the command has
// completed.
func (w *world) command(done func()) {
	live := slices.DeleteFunc(slices.Clone(w.servers), func(n *serverNode) bool { return n.live() == nil })
	switch what := w.intn(4); {
	case len(live) == 0 || what == 0:
		r := w.drawRebalance()
		w.await(func() bool { return w.hasRebalanced(r) }, r.request, done)
		return
	case what == 1 && w.plan.hasBackups() && w.settled():
		live[w.intn(len(live))].fail()
	case what == 2 && w.chance(0.3):
		for _, n := range live {
			n.leave(true)
		}
	default:
		live[w.intn(len(live))].leave(len(live) == 1 || w.chance(0.5))
	}
	w.await(w.settled, nil, done)
}

// hasRebalanced reports whether the command r has completed.
func (w *world) hasRebalanced(r *rebalance) bool { return (r.returned || w.hasEnded()) && w.settled() }

// saveReason is the coordinator's reason for a move that only saves a checkpoint.
const saveReason = "checkpoint.after has passed"

// serversAreUp reports whether no server is down or leaving.
func (w *world) serversAreUp() bool {
	return !slices.ContainsFunc(w.servers, func(n *serverNode) bool { return n.starts > 0 && (n.live() == nil || n.live().leaving) })
}

// settled reports whether no server is down or leaving, and the job has ended or runs with all its replicas healthy.
// A move that only saves counts as running, because it may wait for a hanging worker.
func (w *world) settled() bool {
	led := &w.auth.led
	if !w.serversAreUp() {
		return false
	}
	if w.hasEnded() {
		return true
	}
	for k := range led.Owners {
		if _, has := led.Backup(k); !has && w.plan.hasBackups() {
			return false
		}
	}
	runs := !led.Stopped || led.Reason == saveReason
	return runs && !slices.ContainsFunc(led.Servers, func(o ledger.Server) bool { return !w.survives(o) })
}

func (w *world) hasEnded() bool {
	led := &w.auth.led
	return led.Finished || led.Halted || led.AtStop() && !led.Moving
}

// stopAndResume stops the job while some workers are away, brings them back, resumes the job, and calls done.
func (w *world) stopAndResume(done func()) {
	led := &w.auth.led
	stop := func(c *coord.Coordinator, now time.Duration) []coord.Out {
		outs, _ := c.RequestStop("asked to", now)
		return outs
	}
	resume := func(c *coord.Coordinator, now time.Duration) []coord.Out {
		outs, _ := c.RequestResume("", now)
		return outs
	}
	w.await(w.hasEnded, stop, func() {
		w.recallWorkers()
		stopped := led.Timeline
		w.await(func() bool { return led.Finished || led.Halted || led.Timeline > stopped && !led.Stopped }, resume, done)
	})
}

// await polls the condition holds every second, and meanwhile sends request, if not nil, to the coordinator. It calls
// its last argument once the condition is true or commandTime has passed. With Operator.Alone, a timeout fails the run.
func (w *world) await(holds func() bool, request func(*coord.Coordinator, time.Duration) []coord.Out, then func()) {
	limit := w.plan.stretch(commandTime)
	deadline := w.now + limit
	var look func()
	look = func() {
		if request != nil && !holds() {
			w.ask(request)
		}
		w.after(time.Second, func() {
			switch {
			case holds():
				then()
			case w.now < deadline:
				look()
			case w.plan.Operator.Alone && !w.plan.isPrivate(): // A private job may have run out of privacy budget.
				w.fail("an operator's command has not completed after %v: %s", limit, w.blame())
			default:
				then()
			}
		})
	}
	look()
}
