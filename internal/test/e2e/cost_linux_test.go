package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/comm"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/layout"
	"tributary/worker"
)

// cpuTime is the time that the threads of the rig's servers have run so far.
func (r *rig) cpuTime() (total time.Duration) {
	for name, p := range r.procs {
		if !strings.HasPrefix(name, "ps-") {
			continue
		}
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.pid()))
		for _, thread := range threads {
			text, err := os.ReadFile(thread)
			closed(r.t, err)
			first, _, _ := strings.Cut(string(text), " ")
			nanos, err := strconv.ParseInt(first, 10, 64)
			closed(r.t, err)
			total += time.Duration(nanos)
		}
	}
	if total == 0 {
		r.t.Fatal("the kernel does not tell the servers' CPU time")
	}
	return total
}

// brokerBytes is what the broker has read and written so far, on connections and in files.
func (r *rig) brokerBytes() (total float64) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", r.broker.pid()))
	closed(r.t, err)
	var read, written float64
	_, err = fmt.Sscanf(string(text), "rchar: %f\nwchar: %f", &read, &written)
	closed(r.t, err)
	return read + written
}

// runToEnd submits a job and lets it finish, or stops it after its first checkpoint.
func (r *rig) runToEnd(s *job.Spec, want watch.State) {
	t := r.t
	rec, err := worker.NewRecord(s)
	for unplaced, again := rec, err == nil; again; { // on a busy machine a lease may lapse for a moment
		rec, err = admin.Submit(t.Context(), r.auth, unplaced)
		again = errors.Is(err, admin.ErrTooFewNodes) && admin.Sleep(t.Context(), 100*time.Millisecond)
	}
	if err != nil {
		t.Error(err)
		return
	}
	conn, err := comm.DialNATS(t.Context(), comm.Options{URL: r.url, Wait: patience})
	if err != nil {
		t.Error(err)
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	stopped := make(chan error, 1)
	go func() { // ends with ctx
		for want == watch.Stopped && admin.Sleep(ctx, 50*time.Millisecond) {
			if status, _ := admin.StatusOf(ctx, r.nats, rec); status.State == watch.Running {
				stopped <- admin.Command(ctx, r.nats, rec, "stop", "", nil)
				return
			}
		}
		stopped <- nil
	}()
	res, err := worker.Run(ctx, worker.Options{Data: conn, Control: conn, Job: s.Name, Name: "w1"})
	closed(t, <-stopped)
	if err != nil || res.Ended != string(want) {
		t.Errorf("job %s: %+v, %v", s.Name, res, err)
	}
}

// TestIdleCost logs the broker's traffic and the CPU time of three idle servers, without jobs and with many stopped and
// finished ones. The two clusters are measured at the same time. It judges no time.
func TestIdleCost(t *testing.T) {
	tier.Long(t)
	const atOnce = 10
	each := tier.Pick(10, 10, 100)
	window := tier.Pick(2*time.Second, 2*time.Second, 20*time.Second)
	var rigs [2]*rig
	for i := range rigs {
		r := &rig{t: t, dir: t.TempDir(), port: "0", procs: map[string]*proc{}}
		r.startBroker()
		for _, name := range []string{"ps-1", "ps-2", "ps-3"} {
			r.procs[name] = start(t, name, "ps", "serve", "--nats", r.url, "--name", name, "--dir", filepath.Join(r.dir, name))
		}
		r.open()
		await(t, patience, say("three servers"), func() bool { names, _ := admin.Nodes(t.Context(), r.auth); return len(names) == 3 })
		rigs[i] = r
	}
	full, turns := rigs[1], make(chan struct{}, atOnce)
	for i := range 2 * each {
		want, steps := watch.Finished, 10
		if i >= each {
			want, steps = watch.Stopped, 1_000_000
		}
		s := smallJob(t, fmt.Sprint("name=j", i), fmt.Sprint("steps=", steps), "servers=3", "shards=3", "ranks=1", "workers=1", "checkpoint.every=0", "timeouts.replace=10s")
		turns <- struct{}{}
		go func() { full.runToEnd(s, want); <-turns }()
	}
	for range atOnce {
		turns <- struct{}{}
	}
	var heard atomic.Int64
	sub, err := full.nats.Subscribe("tb.*.news", func(*nats.Msg) { heard.Store(time.Now().UnixNano()) })
	closed(t, err)
	heard.Store(time.Now().UnixNano())
	await(t, patience, say("all jobs rest"), func() bool { return time.Since(time.Unix(0, heard.Load())) > 5*time.Second })
	closed(t, sub.Unsubscribe())
	var bytes, cpu [2]float64
	sample := func(sign float64) {
		for i, r := range rigs {
			bytes[i] += sign * r.brokerBytes() / window.Seconds()
			cpu[i] += sign * r.cpuTime().Seconds() / window.Seconds()
		}
	}
	sample(-1)
	<-time.After(window)
	sample(1)
	t.Logf("RESULT broker: %.0f bytes/s without jobs, %.0f with; ratio %.2f", bytes[0], bytes[1], bytes[1]/bytes[0])
	t.Logf("RESULT servers: %.2f %% of a core without jobs, %.2f %% with; ratio %.2f", 100*cpu[0], 100*cpu[1], cpu[1]/cpu[0])
}

// TestCostPerShard logs the servers' CPU time per shard and step for a job with 40 ranks, on 3 servers and on 30.
// Every server has one shard of the same size. It judges no time.
func TestCostPerShard(t *testing.T) {
	tier.Long(t)
	const perShard = 4096
	window := tier.Pick(2*time.Second, 2*time.Second, 15*time.Second)
	var costs []float64
	for _, servers := range []int{3, 30} {
		t.Run(fmt.Sprint(servers), func(t *testing.T) {
			s := job.Default()
			s.Model, s.Data = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{servers * perShard}}}}, job.Data{Name: "none"}
			s.Name, s.Servers, s.Shards, s.Chunk, s.Ranks, s.Workers = "wide", servers, servers, perShard, 40, 2
			s.Steps, s.Checkpoint.Every, s.Eval.Every = 1e6, 100, 0
			s.Timeouts.Worker, s.Timeouts.Replace = job.Duration(patience), 0 // 33 processes may share few cores
			r := &rig{t: t, dir: t.TempDir(), port: "0", spec: s, procs: map[string]*proc{}}
			r.startBroker()
			for i := range servers {
				name := fmt.Sprint("ps-", i)
				r.procs[name] = start(t, name, "ps", "serve", "--nats", r.url, "--name", name, "--dir", filepath.Join(r.dir, name))
			}
			r.submit()
			for _, name := range []string{"w1", "w2"} {
				start(t, name, "worker", "bench", "--nats", r.url, "--job", s.Name, "--name", name)
			}
			from, before := r.atStep(20).Step, r.cpuTime()
			<-time.After(window)
			steps := r.atStep(from+1).Step - from
			cost := float64((r.cpuTime() - before).Microseconds()) / float64(steps) / float64(servers)
			costs = append(costs, cost)
			t.Logf("RESULT %d servers: %d steps, %.0f µs of CPU time per shard and step", servers, steps, cost)
		})
	}
	if len(costs) == 2 {
		t.Logf("RESULT ratio %.2f", costs[1]/costs[0])
	}
}
