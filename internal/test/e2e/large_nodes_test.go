package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/layout"
)

// largeNodesJob has three nodes of 4.2 M parameters on as many workers and servers, and steps of three rounds.
func largeNodesJob(t *testing.T, sets ...string) *job.Spec {
	t.Helper()
	return nodesJob(t, append([]string{"model={kind: mlp, hidden: [2000, 2048]}", "chunk=65536", "servers=3", "shards=3", "memory_budget=2GiB",
		"decentralized.rule=atc", "decentralized.topology=one_peer", "decentralized.nodes=3", "decentralized.rounds=3000000", "decentralized.local.batch=2",
		"checkpoint.every=3", "eval.every=0", "timeouts={worker: 10s, start: 1h, retry: 100ms}"}, sets...)...)
}

// stopsLikeSimulation stops a decentralized job, and compares it with a simulation of as many rounds.
func (r *rig) stopsLikeSimulation() watch.Status {
	r.t.Helper()
	return r.stopsLikeSimulationWithin(patience)
}

// stopsLikeSimulationWithin is like stopsLikeSimulation, and gives each command the time within.
func (r *rig) stopsLikeSimulationWithin(within time.Duration) watch.Status {
	r.t.Helper()
	output := func(p *proc) string {
		p.exits(within)
		return p.succeeds()
	}
	output(r.command("stop", r.spec.Name, "--timeout", within.String()))
	end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
	got := digestOf(r.t, output(r.command("model", r.spec.Name, "--timeout", within.String(), "-o", filepath.Join(r.t.TempDir(), "model.safetensors"))))
	r.t.Logf("digest %s after %d rounds", got, end.Checkpoint)
	r.end()
	short := *r.spec
	short.Decentralized.Rounds = end.Checkpoint
	out := strings.TrimSpace(output(start(r.t, "simulate", "ps", "simulate", write(r.t, &short), "--dir", filepath.Join(r.t.TempDir(), "run"))))
	if want := digestOf(r.t, out[strings.LastIndex(out, "\n")+1:]); got != want {
		r.t.Errorf("after %d rounds and %d rollbacks: digest %.8s, of the simulation %.8s", end.Checkpoint, end.Rollbacks, got, want)
	}
	return end
}

// countBrokersPieces counts the bytes of nodes' messages that pass the broker from now on.
func (r *rig) countBrokersPieces() *atomic.Int64 {
	var bytes atomic.Int64
	sub, err := r.nats.Subscribe(comm.PeerSubject(r.spec.Name, "*", "*"), func(msg *nats.Msg) {
		if m, err := wire.Decode(msg.Data, nil); err == nil {
			bytes.Add(int64(len(m.Tail)))
		}
	})
	if err != nil || sub.SetPendingLimits(-1, -1) != nil || r.nats.Flush() != nil {
		r.t.Fatalf("cannot listen: %v", err)
	}
	return &bytes
}

// TestLargeNodesRoutes kills a worker. Servers relay all pieces unless --direct is off.
func TestLargeNodesRoutes(t *testing.T) {
	tier.Long(t)
	for _, direct := range []bool{true, false} {
		t.Run(fmt.Sprint("direct=", direct), func(t *testing.T) {
			r := newSteadyRig(t, largeNodesJob(t))
			r.spied = !direct
			r.workers()
			r.atStep(3) // The connections exist now.
			overBroker := r.countBrokersPieces()
			r.atStep(6)
			r.procs["w2"].kill()
			moved := r.until("its node moves", func(s *watch.Status) bool { return s.RankMoves > 0 })
			r.atStep(moved.Step + 3)
			status := r.command("status", r.spec.Name).succeeds()
			if !regexp.MustCompile(`(?s)running, round \d+ of 3000000.* rounds/s.*checkpoint +at round \d.*alive.*, nodes \[\d`).MatchString(status) {
				t.Errorf("the status does not speak of rounds and nodes:\n%s", status)
			}
			if n := overBroker.Load(); (n == 0) != direct {
				t.Errorf("the broker has carried %d bytes of messages", n)
			}
			if end := r.stopsLikeSimulation(); end.Rollbacks > 0 {
				t.Errorf("%d rollbacks", end.Rollbacks)
			}
		})
	}
}

// TestLargeNodesLoseAMachine destroys a server together with a worker. With second replicas there is no rollback.
func TestLargeNodesLoseAMachine(t *testing.T) {
	tier.Long(t)
	for _, replicas := range []int{1, 2} {
		t.Run(fmt.Sprint("replicas=", replicas), func(t *testing.T) {
			sets := []string{fmt.Sprint("replicas=", replicas)}
			if replicas == 2 {
				sets = append(sets, "timeouts.failover=5s")
			}
			r := newRigAt(t, largeNodesJob(t, sets...), "", "--lease-ttl", "10s")
			r.workers()
			before := r.safe()
			r.procs["w3"].kill()
			r.destroy("ps-3")
			after := r.until("the job recovers", func(s *watch.Status) bool { return s.RankMoves > 0 && s.Rollbacks+s.Failovers > 0 })
			r.atStep(max(before.Step, after.Step) + 6)
			if end := r.stopsLikeSimulation(); (end.Rollbacks == 0) != (replicas == 2) {
				t.Errorf("%d rollbacks", end.Rollbacks)
			}
		})
	}
}

func TestLargeNodesResumeOnOtherShards(t *testing.T) {
	tier.Long(t)
	r := newSteadyRig(t, largeNodesJob(t, "decentralized.rule=gradient_tracking", "decentralized.topology=ring"))
	r.workers()
	r.atStep(3)
	r.command("stop", r.spec.Name).succeeds()
	stopped := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
	for i := range r.spec.Workers {
		r.procs[fmt.Sprint("w", i+1)].succeeds()
	}
	r.command("resume", r.spec.Name, "--shards", "5").succeeds()
	r.workers()
	r.until("it trains on five shards", func(s *watch.Status) bool { return len(s.Shards) == 5 && s.Step >= stopped.Step+3 })
	r.stopsLikeSimulation()
}

// TestLargeNodesDefaults runs a job that sets no intervals, and then makes it longer.
func TestLargeNodesDefaults(t *testing.T) {
	tier.Long(t)
	file, dir := filepath.Join(t.TempDir(), "job.yaml"), filepath.Join(t.TempDir(), "run")
	closed(t, os.WriteFile(file, []byte("{name: nodes, workers: 2, model: {kind: mlp, hidden: [4000]}, timeouts: {worker: 20s}, "+
		"decentralized: {rule: atc, topology: one_peer, nodes: 3, rounds: 60}}"), 0o644))
	if out := start(t, "explain", "ps", "explain", file).succeeds(); !strings.Contains(out, "after every 30 rounds") || strings.Contains(out, "warning") {
		t.Errorf("want steps of 30 rounds:\n%s", out)
	}
	start(t, "up", "ps", "up", file, "--dir", dir).succeeds()
	out := start(t, "resume", "ps", "up", "--resume", dir, "--set", "decentralized.rounds=90").succeeds()
	simulation := start(t, "simulate", "ps", "simulate", file, "--set", "decentralized.rounds=90", "--dir", filepath.Join(t.TempDir(), "run")).succeeds()
	lines := strings.Split(strings.TrimSpace(simulation), "\n")
	if got, want := digestOf(t, out), digestOf(t, lines[len(lines)-1]); got != want {
		t.Errorf("digest %.8s, of the simulation %.8s", got, want)
	}
	out = start(t, "short", "ps", "up", file, "--set", "decentralized.rounds=10", "--set", "eval.every=5", "--dir", filepath.Join(t.TempDir(), "run")).succeeds()
	if !strings.Contains(out, "for steps of 10 rounds, start a new job with eval.every=10") {
		t.Errorf("want a warning about short steps:\n%s", out)
	}
}

// peakMemory returns the most bytes that a live process has had in memory.
func (p *proc) peakMemory(t *testing.T) float64 {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.pid()))
	if os.IsNotExist(err) && p.alive() {
		t.Skip("SKIPPED: the system does not report a process's memory")
	}
	m := regexp.MustCompile(`VmHWM:\s*(\d+) kB`).FindSubmatch(status)
	if m == nil {
		t.Fatalf("no peak of memory: %v", err)
	}
	kB, _ := strconv.ParseFloat(string(m[1]), 64) // The pattern has only digits.
	return 1024 * kB
}

// TestHugeNodes trains 124 M parameters on two nodes, and kills a worker. It needs 12 GB of memory. Every round is a
// step, because commits and checkpoints take the most memory.
func TestHugeNodes(t *testing.T) {
	tier.Soak(t)
	const within = 30 * time.Minute
	r := newRigAt(t, largeNodesJob(t, "model={kind: mlp, hidden: [11100, 11100]}", "chunk=262144", "servers=1", "shards=2", "workers=2", "on_loss=wait",
		"decentralized.nodes=2", "decentralized.rounds=3000001", "decentralized.local.batch=1", "checkpoint={every: 3, keep: 1}",
		"memory_budget=16GiB", "timeouts.worker=2m"), "", "--lease-ttl", "5m")
	l, err := layout.New(r.rec.Tensors, 0)
	closed(t, err)
	check := func(name string, nodes, most float64) {
		models := r.procs[name].peakMemory(t) / float64(4*l.P) / nodes
		if t.Logf("%s: %.2f models of %d parameters per node", name, models, l.P); models > most {
			t.Errorf("%s has taken %.2f models per node, want at most %v", name, models, most)
		}
	}
	reach := func(round uint64) {
		await(t, within, say(fmt.Sprint("round ", round)), func() bool { return r.pollStatus().Step >= round })
	}
	r.workers()
	reach(2)
	check("w2", 1, 8)
	r.procs["w2"].kill()
	r.procs["w2"].exits(patience)
	r.worker("w2", "--replace")
	reach(5)
	check("w1", 1, 8)
	check("w2", 1, 8)
	check("ps-1", 2, 7)
	r.stopsLikeSimulationWithin(within)
}
