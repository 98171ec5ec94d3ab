package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"tributary/internal/core/watch"
	"tributary/internal/test/tier"
	"tributary/job"
	"tributary/job/jobfile"
)

// fedJob has twelve clients of very different data.
func fedJob(t *testing.T, sets ...string) *job.Spec {
	t.Helper()
	s, err := jobfile.Parse([]byte(`
name: fed
servers: 2
shards: 3
workers: 2
chunk: 100
strategy: FedYogi
federated: {clients: 12, rounds: 30, partition: {kind: dirichlet, alpha: 0.3}, local: {epochs: 2, batch: 10, lr: 0.05}}
timeouts: {worker: 1s, start: 1h, retry: 100ms}
`))
	for _, set := range sets {
		if err == nil {
			err = jobfile.Set(s, set)
		}
	}
	if err == nil {
		err = s.Validate()
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

var digestLine = regexp.MustCompile(`(?m)^digest +([0-9a-f]{64})$`)

// digestOf is the digest that a command printed.
func digestOf(t *testing.T, output string) string {
	t.Helper()
	m := digestLine.FindStringSubmatch(output)
	if m == nil {
		t.Fatalf("no digest in:\n%s", output)
	}
	return m[1]
}

// simulated runs `ps simulate` and returns the digest, which must be the last
// line.
func simulated(t *testing.T, s *job.Spec, args ...string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	out := start(t, "simulate", "ps", append([]string{"simulate", write(t, s), "--dir", dir}, args...)...).succeeds()
	lines := strings.Split(strings.TrimSpace(out), "\n")
	return digestOf(t, lines[len(lines)-1])
}

// TestFederated: one file gives one model, simulated on one core and on two, and
// by servers and workers in one process.
func TestFederated(t *testing.T) {
	t.Parallel()
	spec := fedJob(t)
	one, two := simulated(t, spec, "--cores", "1"), simulated(t, spec, "--cores", "2")
	up := digestOf(t, start(t, "up", "ps", "up", write(t, spec), "--dir", filepath.Join(t.TempDir(), "run")).succeeds())
	if one != two || one != up {
		t.Errorf("digests: one core %.8s, two cores %.8s, ps up %.8s", one, two, up)
	}
}

// TestFederatedBudget: a round that does not fit into memory makes the same model.
func TestFederatedBudget(t *testing.T) {
	t.Parallel()
	spec := fedJob(t, "model={kind: mlp, hidden: [256]}", "federated.clients=60", "federated.rounds=5", "federated.fraction_train=0.8")
	want := simulated(t, spec)
	for _, budget := range []string{"2MiB", "1MiB"} {
		file := write(t, spec)
		if out := start(t, "explain", "ps", "explain", file, "--set", "memory_budget="+budget).succeeds(); !strings.Contains(out, " clients push at a time") {
			t.Errorf("%s: all push at once:\n%s", budget, out)
		}
		out := start(t, "up", "ps", "up", file, "--set", "memory_budget="+budget, "--dir", filepath.Join(t.TempDir(), "run")).succeeds()
		if got := digestOf(t, out); got != want {
			t.Errorf("%s: digest %.8s, want %.8s", budget, got, want)
		}
	}
}

// TestFederatedKilled: so do separate processes of which a worker and a server
// are killed and started again, with all clients in each round and with some. The job is stopped, not finished: how far it got
// by then is a matter of luck.
func TestFederatedKilled(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ rule, share string }{{"scaffold", "1"}, {"scaffold", "0.5"}, {"lamb", "0.4"}, {"schedule_free_sgd", "1"}} {
		t.Run(x.rule+" "+x.share, func(t *testing.T) {
			t.Parallel()
			spec := fedJob(t, "optimizer.rule="+x.rule, "federated.rounds=1000000", "federated.fraction_train="+x.share)
			r := newRig(t, spec)
			r.workers()
			for _, victim := range []string{"w1", "ps-1"} {
				s := r.atStep(r.status().Step + 3)
				p := r.procs[victim]
				p.kill()
				p.exits(patience)
				t.Logf("killed %s, process %d, in round %d or later", victim, p.pid(), s.Step+1)
				if strings.HasPrefix(victim, "ps-") {
					r.server(victim)
					r.resumes(s)
				} else {
					r.worker(victim, "--replace")
				}
				r.until("the job goes on", func(now *watch.Status) bool { return now.State == "running" && now.Step > s.Step+3 })
			}
			start(t, "stop", "ps", "stop", spec.Name, "--nats", r.url).succeeds()
			end := r.until("the job stops", func(s *watch.Status) bool { return s.Ended() })
			out := start(t, "model", "ps", "model", spec.Name, "-o", filepath.Join(t.TempDir(), "model.safetensors"), "--nats", r.url).succeeds()
			r.end()
			spec.Federated.Rounds = end.Cut.Step
			if got, want := digestOf(t, out), simulated(t, spec); got != want {
				t.Errorf("after %d rounds, timeline %d: digest %.8s, of the simulation %.8s", end.Cut.Step, end.Timeline, got, want)
			}
			t.Logf("stopped after %d rounds, on timeline %d", end.Cut.Step, end.Timeline)
		})
	}
}

// TestSimulationKilled: a simulation that is killed at nine places, and stopped at one, goes
// on each time and ends with the model of one that was left alone.
func TestSimulationKilled(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	spec := fedJob(t, "strategy=FedDyn", "federated.rounds=400", "federated.fraction_train=0.5", "federated.invite=1.5", "closing={quorum: 3, grace: 2s, late: count}",
		"federated.latency={median: 10s, spread: 0.5, jitter: 0.5, dropout: 0.1}", "eval.every=50")
	want, dir := simulated(t, spec), filepath.Join(t.TempDir(), "run")
	args := []string{"simulate", write(t, spec), "--dir", dir}
	for place := range 10 {
		p, lines := start(t, "simulate", "ps", args...), 0
		await(t, patience, func() string { return fmt.Sprintf("the simulation has made %d rounds:\n%s", lines, tail(p.output())) }, func() bool {
			b, _ := os.ReadFile(filepath.Join(dir, "rounds.jsonl")) // not there at first
			lines = strings.Count(string(b), "\n")
			return lines >= 35*(place+1) || !p.alive()
		})
		if place == 5 {
			p.signal(syscall.SIGINT)
		} else {
			p.kill()
		}
		code, _ := p.exits(patience)
		if t.Logf("killed after %d rounds or more, exit code %d", lines, code); code == 0 {
			t.Fatalf("it ended before it could be killed:\n%s", tail(p.output()))
		}
		args = []string{"simulate", "--resume", dir}
	}
	if got := digestOf(t, start(t, "simulate", "ps", args...).succeeds()); got != want {
		t.Errorf("digest %.8s after ten breaks, %.8s without", got, want)
	}
	// Once it has finished there is nothing more to do.
	if got := digestOf(t, start(t, "simulate", "ps", args...).succeeds()); got != want {
		t.Errorf("digest %.8s when it is looked at again, want %.8s", got, want)
	}
}

// TestClusterReplayed: who counts in an impatient round on a cluster is a matter of time. Its
// decisions make the same model of a simulation, also where clients came late.
func TestClusterReplayed(t *testing.T) {
	t.Parallel()
	for _, strategy := range []string{"FedYogi", "FedDyn"} {
		spec := fedJob(t, "strategy="+strategy, "federated.fraction_train=0.5", "federated.invite=1.5", "closing={quorum: 3, grace: 1ms, deadline: 3s, late: count}")
		dir := filepath.Join(t.TempDir(), "run")
		up := digestOf(t, start(t, "up", "ps", "up", write(t, spec), "--dir", dir).succeeds())
		decisions := filepath.Join(dir, "decisions.jsonl")
		if got := simulated(t, spec, "--replay", decisions); got != up {
			t.Errorf("%s: digest %.8s on a cluster, %.8s when its decisions are replayed", strategy, up, got)
		}
		b, err := os.ReadFile(decisions)
		if t.Logf("%s: %d rounds had clients who came late", strategy, strings.Count(string(b), `"asked"`)); err != nil {
			t.Error(err)
		}
	}
}
