package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/privacy"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/jobfile"
)

// privateJob has 6 rounds and a budget for 15.
func privateJob(t *testing.T) (*job.Spec, *privacy.Accountant) {
	t.Helper()
	s, err := jobfile.Parse([]byte(`
name: private
servers: 1
shards: 2
workers: 1
federated: {clients: 40, rounds: 6, fraction_train: 0.05}
privacy: {epsilon: 1, delta: 1e-3, clip: adaptive, noise: 1}
timeouts: {worker: 20s}
`))
	if err != nil {
		t.Fatal(err)
	}
	accountant := privacy.NewAccountant(0.05, 1)
	s.Privacy.Epsilon = accountant.Epsilon(15, 1e-3) + 1e-9
	return s, accountant
}

// modelPrivacy returns the guarantee in the metadata of a model file.
func modelPrivacy(t *testing.T, path string) (r privacy.Report) {
	t.Helper()
	meta, err := checkpoint.ReadMetadata(path)
	if err == nil {
		err = json.Unmarshal([]byte(meta["privacy"]), &r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// TestPrivateRunFolder checks the files of ps up and ps simulate.
func TestPrivateRunFolder(t *testing.T) {
	t.Parallel()
	spec, accountant := privateJob(t)
	for _, command := range []string{"simulate", "up"} {
		dir := filepath.Join(t.TempDir(), "run")
		out := start(t, command, "ps", command, write(t, spec), "--dir", dir).succeeds()
		read := func(name string) string {
			b, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil {
				t.Fatal(err)
			}
			return strings.TrimSpace(string(b))
		}
		want, simulated := modelPrivacy(t, filepath.Join(dir, "model.safetensors")), command == "simulate"
		if want.Epsilon != accountant.Epsilon(6, 1e-3) || want.Simulated != simulated || strings.Contains(out, privacy.NotPrivate) != simulated {
			t.Errorf("%s: the model has %v:\n%s", command, &want, out)
		}
		rounds := strings.Split(read(watch.RoundsFile), "\n")
		for _, text := range []string{read("summary.json"), rounds[len(rounds)-1]} {
			var got struct {
				Privacy privacy.Report
				Loss    float64
			}
			if err := json.Unmarshal([]byte(text), &got); err != nil || got.Privacy != want || got.Loss != 0 {
				t.Errorf("%s: want %v and no loss in %s (%v)", command, &want, text, err)
			}
		}
		if !simulated && strings.Contains(read("metrics.jsonl"), `"loss"`) {
			t.Error("metrics.jsonl has the clients' loss")
		}
	}
}

// TestPrivateRollback rolls a finished job back to its start twice. The repeated rounds get new noise and are charged
// again, until the budget is spent.
func TestPrivateRollback(t *testing.T) {
	if testing.Short() {
		t.Skip("SKIPPED with -short: starts a cluster of processes")
	}
	t.Parallel()
	spec, accountant := privateJob(t)
	r, digests := newRig(t, spec), map[string]bool{}
	for i, want := range []struct {
		state         watch.State
		step, charged uint64
	}{{watch.Finished, 6, 6}, {watch.Finished, 6, 12}, {watch.Stopped, 3, 15}} {
		if i > 0 {
			start(t, "resume", "ps", "resume", spec.Name, "--from", "start", "--nats", r.url).succeeds()
		}
		w := r.worker("w1", "--replace")
		s := r.until("the job ends", func(s *watch.Status) bool { return s.Ended() && s.Privacy.Rounds >= want.charged })
		w.succeeds()
		model := filepath.Join(t.TempDir(), "model.safetensors")
		digests[digestOf(t, start(t, "model", "ps", "model", spec.Name, "-o", model, "--nats", r.url).succeeds())] = true
		if got := modelPrivacy(t, model); s.State != want.state || s.Step != want.step || got != *s.Privacy || got.Epsilon != accountant.Epsilon(want.charged, 1e-3) {
			t.Errorf("run %d is %s at round %d with %v; its model has %v", i+1, s.State, s.Step, s.Privacy, &got)
		}
	}
	again := start(t, "resume", "ps", "resume", spec.Name, "--nats", r.url)
	if code, _ := again.exits(time.Minute); code == 0 || !strings.Contains(again.output(), "no further round can run") {
		t.Errorf("resume without a budget exits with %d: %s", code, again.output())
	}
	out := start(t, "status", "ps", "status", spec.Name, "--nats", r.url).succeeds()
	if len(digests) != 3 || !strings.Contains(out, "the privacy budget is spent") || !strings.Contains(out, "against participants") {
		t.Errorf("%d different models:\n%s", len(digests), out)
	}
	r.end()
}
