package faults

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/internal/core/ledger"
	"tributary/internal/server/coord"
)

// begin starts all nodes, and schedules their faults.
func (w *world) begin() {
	f := &w.plan.Faults
	for i, n := range w.servers {
		w.after(w.arrival(i >= w.plan.Servers), n.start)
		w.every(w.plan.Moves.Leave, func() { n.leave(w.chance(0.5)) })
		w.every(f.ServerCrash, n.fail)
		w.every(f.Partition, func() { w.disturb(n.newest(), true) })
		w.every(f.Pause, func() { w.disturb(n.newest(), false) })
		w.every(f.Away, n.unmount)
	}
	w.silenceBrokers()
	w.beginStudy()
	w.every(f.CoordRestart, func() { w.leader().restartCoord() })
	w.every(w.plan.Moves.Rebalance, func() { w.ask(w.drawMove()) })
	w.every(f.Full, w.fill)
	w.every(w.plan.Backups.Sever, w.severStreams)
	if f.Unfit > 0 {
		w.after(f.Unfit, w.impairServer)
	}
	if f.StoreLost > 0 {
		w.after(f.StoreLost, w.loseStore)
	} else if f.Backup > 0 {
		w.after(f.Backup, w.backUp)
	}
	for i, n := range w.workers {
		w.after(w.arrival(i >= w.plan.Workers), n.start)
		w.every(f.WorkerCrash, n.fail)
		w.every(f.Leave, n.leave)
		w.every(f.Replace, n.replace)
		w.every(f.Partition, func() { w.disturb(n.newest(), true) })
		w.every(f.Pause, func() { w.disturb(n.newest(), false) })
	}
	if w.plan.Stop > 0 {
		w.after(w.plan.Stop, w.stop)
	}
	w.operate(w.plan.Operator.Commands)
	w.startStaleWorkers()
	w.beginFollowers()
	w.provokeHandovers(w.plan.Backups.HandoverStrikes)
}

// arrival returns a process's start time: at the job's start or, if late is set, while the job runs.
func (w *world) arrival(late bool) time.Duration {
	if late {
		return w.between(time.Second, 12*time.Second)
	}
	return w.between(0, 500*time.Millisecond)
}

// every calls do at random times with the given mean interval, until the faults end.
func (w *world) every(mean time.Duration, do func()) {
	if mean == 0 {
		return
	}
	w.after(w.between(mean/4, 2*mean), func() {
		if !w.quiet() {
			do()
			w.every(mean, do)
		}
	})
}

// disturb partitions or pauses a process, usually briefly, but sometimes for so long that others consider it dead.
func (w *world) disturb(p *proc, partition bool) {
	if p == nil {
		return
	}
	d := w.between(20*time.Millisecond, time.Second)
	if w.chance(0.4) {
		d = w.between(time.Second, 6*time.Second)
	}
	if partition {
		p.cutOff(d)
	} else {
		p.pause(d)
	}
}

// live returns the node's current process, or nil while the node is down. It ignores a replaced process that runs on.
func (n *serverNode) live() *server {
	for _, s := range n.procs {
		if !s.deposed {
			return s
		}
	}
	return nil
}

func (n *serverNode) newest() *proc {
	if s := n.live(); s != nil {
		return &s.proc
	}
	return nil
}

// fail crashes the node's process, and starts a new one after a while. With the chance Faults.Depose it instead starts
// the new process at once, and lets the old process run on unaware for a few seconds, perhaps after a pause.
func (n *serverNode) fail() {
	w := n.w
	old := n.live()
	if old == nil {
		return
	}
	w.counts.ServerCrashes++
	if w.chance(w.plan.Faults.Depose) {
		w.counts.Deposed++
		old.deposed = true
		w.log(n.name, "goes on beside its successor")
		if w.chance(0.5) {
			old.pause(w.between(0, 3*time.Second))
		}
		w.after(w.between(time.Second, 6*time.Second), func() {
			if old.up {
				old.crash()
			}
		})
		n.start()
		return
	}
	old.crash()
	down := w.between(100*time.Millisecond, 5*time.Second)
	if w.chance(0.4) {
		down = w.between(0, 100*time.Millisecond) // Its supervisor restarts it quickly.
	}
	n.comeBack(down)
}

// comeBack restarts the node after the given downtime. As injected faults, the node may stay down 20 seconds longer,
// lose its data folder, or return with a damaged checkpoint or an unavailable disk.
func (n *serverNode) comeBack(down time.Duration) {
	w := n.w
	if w.bad(w.plan.Moves.Gone) {
		down += 20 * time.Second
	}
	if w.bad(w.plan.Moves.Wipe) {
		n.wipe()
	}
	w.after(down, func() {
		if w.bad(w.plan.Faults.Rot) {
			n.rot()
		}
		if w.plan.Faults.Away > 0 && w.chance(0.3) { // The disk is mounted late.
			n.unmount()
		}
		n.start()
	})
}

// rot damages the node's part of the latest recorded checkpoint.
func (n *serverNode) rot() {
	w := n.w
	id := w.auth.led.Newest()
	for k := range w.plan.shardSlots() {
		f := ledger.Part{Cut: id, Shard: k}
		if b := n.disk[f]; len(b) > 0 {
			if _, err := w.whole(f, n); err != nil && w.counts.Wiped > 0 {
				return // The other copy may have been wiped, and no job could survive damage to the last one.
			}
			w.counts.RottenCuts++
			w.log(n.name, "finds its newest cut damaged", uint64(k), id.Timeline, id.Step)
			w.audit.rotten[id] = true
			bad := append([]byte(nil), b...)
			bad[w.intn(len(bad))] ^= 0x10
			n.disk[f] = bad
			return
		}
	}
}

// unmount makes the node's disk unavailable for a while.
func (n *serverNode) unmount() {
	n.away = n.w.now + n.w.between(100*time.Millisecond, 8*time.Second)
	n.w.log(n.name, "has no disk", uint64(n.away))
}

// rescue resumes a job that has halted because all of its kept checkpoints are damaged. The job resumes from a
// checkpoint that turns out to be intact, or from the start. rescue retries if no coordinator answers.
func (w *world) rescue() {
	if !w.auth.led.Halted {
		return
	}
	from := coord.FromStart
	for _, id := range slices.Concat(w.auth.led.Left, w.auth.led.Cuts) {
		if _, err := w.readCut(id); err == nil && !w.audit.told {
			from = fmt.Sprint(id.Step / w.plan.Phases)
		}
	}
	if w.audit.told = true; w.audit.rotten[ledger.CheckpointID{}] { // The operator puts back the damaged initial checkpoint.
		w.putFirst()
	}
	w.counts.GivenUp++
	w.ask(func(c *coord.Coordinator, now time.Duration) []coord.Out {
		outs, err := c.RequestResume(from, now)
		if err != nil {
			w.printf("resume --from %s: %v", from, err)
		}
		return outs
	})
	w.after(3*time.Second, w.rescue)
}

// tooFew reports whether the job has halted because too few clients finished in time in repeated attempts at a round.
func (w *world) tooFew() bool {
	led := &w.auth.led
	return w.hadNoUpdates() || w.siteKeptFailing() || w.wasUncounted() ||
		led.Halted && (w.plan.Waits.Deadline > 0 || w.plan.MinAvailable > 0) && strings.Contains(led.Reason, "too few clients")
}

// mayHalt reports whether failed rounds or damaged checkpoints justify a halt, which the simulated operator then ends.
func (w *world) mayHalt() bool { return w.failed || len(w.audit.rotten) > 0 }

// tryAgain resumes a job that has halted because it had too few clients.
func (w *world) tryAgain() {
	if !w.tooFew() {
		return
	}
	w.ask(func(c *coord.Coordinator, now time.Duration) []coord.Out {
		outs, _ := c.RequestResume("", now)
		return outs
	})
	w.after(3*time.Second, w.tryAgain)
}

// restartCoord restarts only the coordinator. The shards in the same process keep running.
func (n *serverNode) restartCoord() {
	s := n.live()
	if s == nil || s.coord == nil {
		return
	}
	turn := s.leads
	n.w.counts.CoordRestarts++
	n.w.log(n.name, "restarts its coordinator")
	s.coord = nil
	n.w.after(n.w.between(0, 3*time.Second), func() {
		if s.up && s.leads == turn {
			s.startCoord(0)
		}
	})
}

func (n *workerNode) newest() *proc {
	if len(n.procs) == 0 {
		return nil
	}
	return &n.procs[len(n.procs)-1].proc
}

func (n *workerNode) fail() {
	if len(n.procs) > 0 {
		n.procs[n.w.intn(len(n.procs))].crash()
		n.w.after(n.w.between(50*time.Millisecond, 5*time.Second), n.restart)
	}
}

func (n *workerNode) leave() {
	if len(n.procs) > 0 {
		n.procs[len(n.procs)-1].leave()
		n.w.after(n.w.between(50*time.Millisecond, 8*time.Second), n.restart)
	}
}

// replace starts a second process under the name of a live worker. The new process either takes the name over, or waits
// until the old process stops sending heartbeats. The old process keeps running, unaware of the new one.
func (n *workerNode) replace() {
	if len(n.procs) == 1 {
		n.w.counts.Replaced++
		n.start()
	}
}

// stop asks the coordinator to stop the job and, if the plan says so, to resume it once it has stopped. Like an
// operator, it retries if no coordinator answered or the job was rolled back to an earlier checkpoint.
func (w *world) stop() {
	led := &w.auth.led
	switch {
	case led.Finished || led.Halted:
		return
	case led.AtStop() && !led.Moving:
		w.stopped = true
		if !w.plan.Resume {
			return
		}
		w.ask(func(c *coord.Coordinator, now time.Duration) []coord.Out {
			outs, _ := c.RequestResume("", now)
			return outs
		})
	case w.stopped && (!led.Stopped || led.Moving):
		w.resumed = true
		w.counts.Resumed++
		return
	case !led.Stopped || led.Moving:
		w.ask(func(c *coord.Coordinator, now time.Duration) []coord.Out {
			outs, _ := c.RequestStop("asked to", now)
			return outs
		})
	}
	w.after(3*time.Second, w.stop)
}

// ask sends an operator's request to the coordinator, if there is one. If the leader named in the job's record runs no
// coordinator, the request goes to every coordinator that believes it leads, as it would through a real broker.
func (w *world) ask(request func(*coord.Coordinator, time.Duration) []coord.Out) {
	procs := w.leader().procs
	if !slices.ContainsFunc(procs, func(s *server) bool { return s.coord != nil }) {
		procs = nil
		for _, n := range w.servers {
			procs = append(procs, n.procs...)
		}
	}
	for _, s := range procs {
		s.run(func() {
			if s.coord != nil && s.coord.Leads() {
				s.doCoord(request(s.coord, s.clock()))
			}
		})
	}
}
