package faults

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"text/tabwriter"
	"time"

	"tributary/internal/core/round"
	"tributary/job"
	"tributary/layout"
)

const shardsPerMachine = 8

// growth plays a job with clipping on machines that each have a server and a worker. Workers compute only when told.
type growth struct {
	*world
	tb    testing.TB
	meter *machineMeter
}

func newGrowth(tb testing.TB, machines int) *growth {
	shards := shardsPerMachine * machines
	w, err := newWorld(Plan{Seed: 1, Servers: machines, Shards: shards, Workers: machines, Ranks: machines, Steps: 10, CutEvery: 2, Keep: 2,
		Chunk: 8, Window: 4, Phases: 1, OnLoss: job.Reassign, Recompute: true, Rule: "adamw", LR: 0.01, Clipped: 1, Push: job.F32, Pull: job.F32,
		Closing: round.Closing{Sums: true}, Tensors: []layout.Tensor{{Name: "w", Shape: []int{8 * shards}}},
		Moves:  Moves{All: true, Replace: 3 * time.Second},
		Faults: Faults{MinDelay: time.Millisecond, MaxDelay: time.Millisecond, Disk: 300 * time.Millisecond}}, nil, nil)
	if err != nil {
		tb.Fatal(err)
	}
	g := &growth{w, tb, &machineMeter{w: w, machines: make([]usage, machines), said: map[[2]string]uint32{}}}
	_, g.meter.timed = tb.(*testing.B)
	w.meter = g.meter
	for _, n := range w.workers {
		n.away = true
	}
	return g
}

// await runs the job until done, which it calls every 10 ms, returns true.
func (g *growth) await(done func() bool) {
	for !done() {
		g.pass(10 * time.Millisecond)
	}
}

func (g *growth) pass(d time.Duration) {
	passed := false
	g.after(d, func() { passed = true })
	if g.runUntil(func() bool { return passed }); g.fault != "" {
		g.tb.Fatalf("%.500s", g.fault)
	}
}

// compute lets each of the workers take one step as soon as it can.
func (g *growth) compute(workers []*workerNode) {
	workers = slices.Clone(workers)
	g.await(func() bool {
		workers = slices.DeleteFunc(workers, func(n *workerNode) bool {
			if len(n.procs) == 0 {
				return n.starts > 0
			}
			n.away = false
			n.procs[0].run(n.procs[0].work)
			n.away = true
			return n.procs[0].busy
		})
		return len(workers) == 0
	})
}

// complete lets the workers compute, and waits until the job has made the given number of steps.
func (g *growth) complete(steps uint64, workers []*workerNode) {
	g.compute(workers)
	g.await(func() bool { return g.stepsMade() == steps })
	g.pass(5 * time.Millisecond) // The parameters reach the workers.
}

// loseMachine ends a machine that does not coordinate, and waits until the others have replaced it.
func (g *growth) loseMachine() {
	i := slices.IndexFunc(g.servers, func(n *serverNode) bool { return n != g.leader() })
	g.servers[i].procs[0].crash()
	g.workers[i].procs[0].crash()
	g.await(func() bool { return g.auth.led.Timeline == 2 })
	g.pass(10 * time.Millisecond) // The decision reaches the workers.
}

// growthCosts holds the costs of the phases of a job. The start and the loss each end with a step.
type growthCosts struct{ start, quiet, step, checkpoint, waiting, loss cost }

func measureGrowth(tb testing.TB, machines int) (c growthCosts) {
	runtime.LockOSThread() // The meter reads this thread's CPU time.
	defer runtime.UnlockOSThread()
	g := newGrowth(tb, machines)
	measure := g.meter.measure
	c.start = measure("start and a step", 1, func() {
		g.begin()
		g.complete(1, g.workers)
	})
	g.pass(time.Second)
	c.quiet = measure("quiet second", 2, func() { g.pass(2 * time.Second) })
	c.step = measure("step", 1, func() { g.complete(2, g.workers) })
	c.checkpoint = measure("checkpoint", 1, func() {
		g.await(func() bool { return g.auth.led.Newest().Step == 2 })
		g.pass(50 * time.Millisecond) // The decision reaches the servers.
	})
	c.loss = measure("loss and a step", 1, func() {
		g.loseMachine()
		g.complete(3, g.workers)
	})
	g.compute(g.workers[:machines-1])
	g.pass(8 * time.Second)
	c.waiting = measure("second of a long wait", 7, func() { g.pass(7 * time.Second) })
	return c
}

// Eight times the machines do not cost each machine more messages, apart from tensors, announcements and probes.
func TestGrowth(t *testing.T) {
	const few, many = 4, 32
	small, large := measureGrowth(t, few), measureGrowth(t, many)
	for _, c := range []struct {
		what      string
		got, most float64
	}{
		{"control messages in a quiet second of few machines", small.quiet.mean[control], 80},
		{"control messages in a quiet second", large.quiet.mean[control], 1.1 * small.quiet.mean[control]},
		{"the coordinator's control messages in a quiet second", large.quiet.busiest[control], many / few * small.quiet.busiest[control]},
		{"announcements and probes in a quiet second", large.quiet.busiest[announcements] + large.quiet.busiest[probes], 0},
		{"sums for each shard in a step of few machines", small.step.mean[sums] / shardsPerMachine, 3},
		{"sums for each shard in a step", large.step.mean[sums] / shardsPerMachine, 3},
		{"announcements of each server for a checkpoint", large.checkpoint.mean[announcements] / many, 7},
		{"probes and answers for each server in a second of a long wait", large.waiting.mean[probes] / many, 1.5},
	} {
		if c.got > c.most {
			t.Errorf("%s: %.1f, want at most %.1f", c.what, c.got, c.most)
		}
	}
}

// BenchmarkGrowth prints what a mean and the busiest machine receive, and the CPU time of their state machines.
func BenchmarkGrowth(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	for _, machines := range []int{4, 32, 128} {
		b.Run(fmt.Sprint(machines), func(b *testing.B) {
			var all growthCosts
			for b.Loop() {
				all = measureGrowth(b, machines)
			}
			table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', tabwriter.AlignRight)
			fmt.Fprintf(table, "\n%d machines: mean / busiest\tseconds\ttensors\tsums\tannouncements\tprobes\tother control\tkB without tensors\tCPU ms\t\n", machines)
			for _, c := range []cost{all.start, all.quiet, all.step, all.checkpoint, all.loss, all.waiting} {
				fmt.Fprintf(table, "%s\t%.2f\t", c.phase, c.took.Seconds())
				for kind := range cpuMillis {
					fmt.Fprintf(table, "%.0f / %.0f\t", c.mean[kind], c.busiest[kind])
				}
				fmt.Fprintf(table, "%.1f / %.1f\t\n", c.mean[cpuMillis], c.busiest[cpuMillis])
			}
			table.Flush()
		})
	}
}
