package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/layout"
)

// nodesJob has six nodes, so that their mean is not exact in binary.
func nodesJob(t *testing.T, sets ...string) *job.Spec {
	t.Helper()
	s, err := jobfile.Parse([]byte(`
name: nodes
servers: 1
shards: 2
workers: 3
chunk: 200
decentralized: {nodes: 6, rounds: 30, partition: {kind: dirichlet, alpha: 0.3}}
timeouts: {worker: 1s, start: 1h, retry: 100ms}
`))
	for _, set := range sets {
		if err == nil {
			err = jobfile.Set(s, set)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// eachNetwork runs f for all five rules on a ring, a torus and a star. Only the named case runs without TRIBUTARY_LONG.
func eachNetwork(t *testing.T, always string, f func(t *testing.T, spec *job.Spec)) {
	for _, rule := range fedopt.NetworkRules {
		for _, topology := range []string{"ring", "torus", "star"} {
			name := rule.Name + "-" + topology
			t.Run(name, func(t *testing.T) {
				if name != always {
					tier.Long(t)
				}
				t.Parallel()
				f(t, nodesJob(t, "decentralized.rule="+rule.Name, "decentralized.topology="+topology))
			})
		}
	}
}

// TestDecentralizedUp checks that ps up ends with the digest of ps simulate, also when a run of 25 rounds, which has
// shorter steps than one of 30, is made longer.
func TestDecentralizedUp(t *testing.T) {
	t.Parallel()
	eachNetwork(t, "atc-star", func(t *testing.T, spec *job.Spec) {
		dir := filepath.Join(t.TempDir(), "run")
		start(t, "up", "ps", "up", write(t, spec), "--dir", dir, "--set", "decentralized.rounds=25").succeeds()
		out := start(t, "resume", "ps", "up", "--resume", dir, "--set", "decentralized.rounds=30").succeeds()
		if got, want := digestOf(t, out), simulated(t, spec); got != want || !strings.Contains(out, "finished after 30 of 30 rounds") {
			t.Errorf("digest %.8s, of the simulation %.8s:\n%s", got, want, out)
		}
		sameConsensus(t, dir, spec)
	})
}

// sameConsensus checks that the run in dir has recorded the consensus distances of the simulation.
func sameConsensus(t *testing.T, dir string, spec *job.Spec) {
	t.Helper()
	other, want, recorded := filepath.Join(t.TempDir(), "run"), map[any]float64{}, 0
	start(t, "simulate", "ps", "simulate", write(t, spec), "--dir", other).succeeds()
	eachLine(t, filepath.Join(other, "rounds.jsonl"), func(line map[string]any) { want[line["round"]] = line["consensus_distance"].(float64) })
	eachLine(t, filepath.Join(dir, "metrics.jsonl"), func(line map[string]any) {
		if got, ok := line["consensus_distance"].(float64); ok {
			recorded++
			if ratio := got / want[line["step"]]; !(ratio > 0.9999 && ratio < 1.0001) {
				t.Errorf("%v: the simulation has the distance %v", line, want[line["step"]])
			}
		}
	})
	if recorded == 0 {
		t.Error("the run has recorded no consensus distance")
	}
}

// TestDecentralizedKilled kills the workers of the neighbouring nodes 0 and 1 together, and restarts one of them. The
// job is stopped afterwards, and compared with a simulation of as many rounds.
func TestDecentralizedKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("SKIPPED with -short: starts a cluster of processes")
	}
	t.Parallel()
	eachNetwork(t, "gradient_tracking-torus", func(t *testing.T, spec *job.Spec) {
		spec.Decentralized.Rounds = 1000000
		r := newRig(t, spec)
		r.workers()
		var victims []string
		r.until("nodes 0 and 1 train on two workers", func(s *watch.Status) bool {
			victims = nil
			for _, w := range s.Workers {
				if len(w.Ranks) > 0 && w.Ranks[0] <= 1 {
					victims = append(victims, w.Name)
				}
			}
			return s.Step >= 20 && len(victims) == 2
		})
		for _, name := range victims {
			r.procs[name].kill()
		}
		for _, name := range victims {
			r.procs[name].exits(patience)
		}
		r.worker(victims[0], "--replace")
		s := r.until("the nodes move", func(s *watch.Status) bool { return s.RankMoves > 0 })
		r.atStep(s.Step + 30)
		start(t, "stop", "ps", "stop", spec.Name, "--nats", r.url).succeeds()
		end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
		out := start(t, "model", "ps", "model", spec.Name, "-o", filepath.Join(t.TempDir(), "model.safetensors"), "--nats", r.url).succeeds()
		r.end()
		spec.Decentralized.Rounds = end.Checkpoint
		if got, want := digestOf(t, out), simulated(t, spec); got != want || end.Rollbacks > 0 {
			t.Errorf("after %d rounds and %d rollbacks: digest %.8s, of the simulation %.8s", end.Checkpoint, end.Rollbacks, got, want)
		}
	})
}

func TestDecentralizedDiverges(t *testing.T) {
	t.Parallel()
	spec := nodesJob(t, "decentralized.rule=dpsgd", "decentralized.local.lr=3e38")
	p := start(t, "up", "ps", "up", write(t, spec), "--dir", filepath.Join(t.TempDir(), "run"))
	if code, _ := p.exits(patience); code == 0 || !strings.Contains(p.output(), "not finite: want a smaller decentralized.local.lr") {
		t.Errorf("exit code %d:\n%s", code, p.output())
	}
}

// TestDecentralizedTraffic measures at the broker all bytes that 16 nodes on 16 worker processes send each other under
// dpsgd, with subjects, headers and probes, and compares them with the size of the model times the neighbours.
func TestDecentralizedTraffic(t *testing.T) {
	tier.Long(t)
	const nodes, neighbours, rounds = 16, 2, 300
	spec := nodesJob(t, "decentralized.rule=dpsgd", fmt.Sprint("decentralized.nodes=", nodes), fmt.Sprint("workers=", nodes),
		fmt.Sprint("decentralized.rounds=", rounds), "model={kind: mlp, hidden: [32]}", "timeouts={worker: 20s, retry: 200ms}")
	r := newRig(t, spec)
	var bytes, messages atomic.Int64
	sub, err := r.nats.Subscribe(comm.PeerSubject(spec.Name, "*", "*"), func(msg *nats.Msg) {
		bytes.Add(int64(len(msg.Subject) + len(msg.Data)))
		if m, err := wire.Decode(msg.Data, nil); err == nil && m.Kind == wire.Peer {
			messages.Add(1)
		}
	})
	if err != nil || sub.SetPendingLimits(-1, -1) != nil || r.nats.Flush() != nil {
		t.Fatalf("cannot listen: %v", err)
	}
	r.workers()
	r.until("the job finishes", func(s *watch.Status) bool { return s.State == watch.Finished })
	await(t, patience, say("messages are missing"), func() bool { return messages.Load() >= nodes*neighbours*rounds })
	r.end()
	l, err := layout.New(r.rec.Tensors, 0)
	if err != nil {
		t.Fatal(err)
	}
	model := 4 * l.P
	ratio := float64(bytes.Load()) / float64(nodes*rounds*neighbours*model)
	t.Logf("%d messages, %d bytes per node and round for a model of %d bytes and %d neighbours: ratio %.3f",
		messages.Load(), bytes.Load()/(nodes*rounds), model, neighbours, ratio)
	if !(ratio <= 1.05) {
		t.Errorf("ratio %.3f, want at most 1.05", ratio)
	}
}
