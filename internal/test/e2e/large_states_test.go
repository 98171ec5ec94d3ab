package e2e

import (
	"path/filepath"
	"testing"

	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
)

// TestLargeStatesOfWorkloads: rollouts and swarms above 1 MiB give one model on any number of shards and workers.
func TestLargeStatesOfWorkloads(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, sets := range map[string][]string{
		"rollouts":       {"world=cartpole", "objective=ppo", "world.games=64", "world.steps=512"},
		"stale rollouts": {"world=cartpole", "objective=ppo", "world.games=64", "world.steps=512", "staleness=1", "pinned=true"},
		"swarm":          {"model={kind: mlp, hidden: [256]}", "estimate={rule: consensus, hyper: {batch: 4}}"},
	} {
		up := func(more ...string) string {
			args := []string{"up", "--dir", filepath.Join(t.TempDir(), "run"), "--set", "steps=4", "--set", "ranks=2"}
			for _, set := range append(more, sets...) {
				args = append(args, "--set", set)
			}
			return digestOf(t, start(t, "up", "ps", args...).succeeds())
		}
		if one, more := up("workers=1", "shards=1"), up("workers=2", "shards=3"); one != more {
			t.Errorf("%s: digest %.8s on one shard, %.8s on three", name, one, more)
		}
	}
}

// TestLargeClientStatesKilled: SCAFFOLD with states above 1 MiB gives the simulation's model after a worker and a server
// are killed, and the job moves to another number of shards.
func TestLargeClientStatesKilled(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, sets := range map[string][]string{"all clients": nil, "samples and replicas": {"federated.fraction_train=0.5", "replicas=2"}} {
		t.Run(name, func(t *testing.T) {
			spec := fedJob(t, append([]string{"optimizer.rule=scaffold", "model={kind: mlp, hidden: [4096]}", "chunk=0", "checkpoint.every=2", "data.keep=200",
				"federated={clients: 4, rounds: 1000000, local: {epochs: 1, batch: 100, lr: 0.05}}", "eval.every=0", "timeouts.worker=5s"}, sets...)...)
			r := newRig(t, spec)
			r.workers()
			advance := func() {
				from := r.status().Step
				r.until("the job goes on", func(now *watch.Status) bool { return now.State == "running" && now.Step > from+3 })
			}
			kill := func(name string) {
				advance()
				r.procs[name].kill()
				r.procs[name].exits(patience)
			}
			kill("w1")
			r.worker("w1", "--replace")
			kill("ps-1")
			r.server("ps-1")
			advance()
			r.command("resume", spec.Name, "--shards", "2").succeeds()
			advance()
			r.command("stop", spec.Name).succeeds()
			end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
			out := r.command("model", spec.Name, "-o", filepath.Join(t.TempDir(), "model.safetensors")).succeeds()
			r.end()
			spec.Federated.Rounds = end.Cut.Step
			if got, want := digestOf(t, out), simulated(t, spec); got != want {
				t.Errorf("after %d rounds: digest %.8s, of the simulation %.8s", end.Cut.Step, got, want)
			}
		})
	}
}
