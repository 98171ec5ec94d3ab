package federated

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/checkpoint"
	"tributary/client"
	"tributary/comm/wire"
	"tributary/internal/builtin/dataset"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/layout"
	"tributary/objective"
	"tributary/optim"
	"tributary/sim/local"
	"tributary/worker"
)

const file = `
name: fed
workers: 1 # to wait for
strategy: FedYogi
federated:
  {clients: 12, rounds: 9, partition: {kind: dirichlet, alpha: 0.3}, local: {epochs: 2, batch: 10, lr: 0.05}}
`

func parse(text string, sets ...string) (*job.Spec, error) {
	s, err := jobfile.Parse([]byte(text))
	for _, set := range sets {
		if err == nil {
			err = jobfile.Set(s, set)
		}
	}
	if err == nil {
		err = s.Validate()
	}
	return s, err
}

func task(t *testing.T, text string, sets ...string) *worker.Task {
	t.Helper()
	s, err := parse(text, sets...)
	if err != nil {
		t.Fatal(err)
	}
	task, err := worker.NewTask(s)
	if err != nil {
		t.Fatal(err)
	}
	return task
}

// simulated returns the digest of a simulation's model.
func simulated(t *testing.T, task *worker.Task, cores int) string {
	t.Helper()
	_, w, err := Run(t.Context(), task, Options{Cores: cores}, func(*watch.Round) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	return checkpoint.Digest(w)
}

// inCluster returns the digest of the same job on three servers with two workers, one of which leaves halfway.
func inCluster(t *testing.T, task *worker.Task) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := local.Start(ctx, local.Options{Servers: 3})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	rec, err := submitted(ctx, c, task)
	if err != nil {
		t.Fatal(err)
	}
	var g errgroup.Group
	for i, life := range []time.Duration{time.Minute, 50 * time.Millisecond} {
		g.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, life)
			defer cancel()
			name := fmt.Sprintf("worker-%d", i)
			link := c.Connect(name)
			_, err := worker.Run(ctx, worker.Options{Data: link, Control: link, Job: rec.Name, Name: name})
			return errors.Join(err, link.Close())
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	snap, err := c.Fetch(ctx, rec)
	if err != nil {
		t.Fatal(err)
	}
	return checkpoint.Digest(snap.Params)
}

// submitted submits the job, with the initial parameters that are derived from its data.
func submitted(ctx context.Context, c *local.Cluster, task *worker.Task) (*job.Record, error) {
	rec, err := task.Record()
	if err != nil {
		return nil, err
	}
	l, err := layout.New(rec.Tensors, rec.Spec.Chunk)
	if err != nil {
		return nil, err
	}
	first, err := task.InitialParams(l)
	if err != nil {
		return nil, err
	}
	if first == nil {
		return c.Submit(ctx, rec)
	}
	return c.SubmitFrom(ctx, rec, first)
}

// begun returns a model file with which a job can begin.
func begun(t *testing.T) string {
	rec, err := task(t, file).Record()
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(rec.Tensors, 0)
	if err != nil {
		t.Fatal(err)
	}
	w := make([]float32, l.P)
	l.InitParams(77, layout.Range{Hi: l.P}, w)
	b, err := checkpoint.Safetensors(l, w, nil)
	path := filepath.Join(t.TempDir(), "model.safetensors")
	if err := errors.Join(err, checkpoint.WriteFile(path, b)); err != nil {
		t.Fatal(err)
	}
	return path
}

// A job file gives the same model on one core, on three cores, and on a cluster.
func TestSimulationIsTheCluster(t *testing.T) {
	for _, sets := range [][]string{
		{"model.init=" + begun(t)},
		{"strategy=FedAvg"}, {"strategy=FedYogi"}, {"strategy=FedProx", "encoding=bf16"}, {"optimizer.rule=lamb", "servers=3", "chunk=100"},
		{"strategy=SCAFFOLD", "servers=2", "chunk=100"}, {"strategy=SCAFFOLD", "optimizer.hyper.option=1", "encoding={push: bf16, pull: bf16}"}, {"strategy=FedDyn"},
		{"strategy=FedNova", "federated.local.momentum=0.5"}, {"strategy=MimeLite"}, {"strategy=MAML"}, {"strategy=MAML", "federated.local.adapt_steps=3", "objective=ldr"}, {"strategy=QFedAvg"},
		{"federated.fraction_train=0.4"}, {"strategy=FedAvg", "federated.fraction_train=0.4", "encoding=int8"},
		{"optimizer.rule=schedule_free_sgd"}, {"optimizer.rule=momo"}, {"optimizer.clip.norm=0.1", "federated.local.schedule.kind=cosine"},
		{"strategy=FedNova", "federated.local={epochs: 4, stragglers: 0.5}"},
	} {
		t.Run(strings.Join(sets, " "), func(t *testing.T) {
			t.Parallel()
			task := task(t, file, sets...)
			one, many, cluster := simulated(t, task, 1), simulated(t, task, 3), inCluster(t, task)
			if one != many || one != cluster {
				t.Errorf("digests: one core %.8s, three cores %.8s, cluster %.8s", one, many, cluster)
			}
		})
	}
}

// Simulation and cluster also agree for every objective, on suitable data.
func TestObjectives(t *testing.T) {
	for _, name := range objective.Names() {
		d, _ := objective.Lookup(name)
		data, loss := "digits", name
		switch {
		case name == "sy_con":
			loss = "{rule: sy_con, hyper: {form: simclr}}"
		case d.Constant, d.Alone, d.Game, d.Library, d.Memory != nil, d.Policy != nil:
			continue // The objective does not apply to clients with data.
		case len(d.Columns) > 0:
			data, _ = dataset.Made(d.Columns[0])
		case d.Classes == 2:
			data = "returns"
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			task := task(t, file, "objective="+loss, "data={name: "+data+", keep: 600}", "strategy=FedAvg", "federated.partition.kind=iid", "federated.rounds=2", "federated.clients=4")
			one, many, cluster := simulated(t, task, 1), simulated(t, task, 3), inCluster(t, task)
			if one != many || one != cluster {
				t.Errorf("digests: one core %.8s, three cores %.8s, cluster %.8s", one, many, cluster)
			}
		})
	}
}

// An update that is not finite ends the run or is left out, as on a cluster. If a whole round is left out, momentum
// must not treat it as a step of length 0.
func TestNotFinite(t *testing.T) {
	wild := []string{"strategy=FedAvgM", "federated.local.lr=1e38", "federated.local.epochs=9"}
	var last *watch.Round
	_, w, err := Run(t.Context(), task(t, file, wild...), Options{Cores: 2}, func(r *watch.Round) error { last = r; return nil })
	if !errors.Is(err, ErrNotFinite) || wire.FirstNonFinite(w) >= 0 || last == nil || !slices.ContainsFunc(last.Clients, func(c watch.Drawn) bool { return c.Outcome == watch.NotFinite }) {
		t.Errorf("got %v and round %+v, want %v and who it was", err, last, ErrNotFinite)
	}
	_, _, err = Run(t.Context(), task(t, file, append(wild, "on_bad=null")...), Options{Cores: 2}, func(*watch.Round) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "3 rounds in a row had no update") {
		t.Errorf("rounds in which nobody counts: %v", err)
	}
	for _, sets := range [][]string{
		append(wild, "on_bad=null", "federated.local.schedule={kind: stages, stages: [{factor: 1e-39, length: 3}, {length: 2}, {factor: 1e-39}]}"),
		// Clients that do not count keep the state that they had.
		{"strategy=SCAFFOLD", "on_bad=null", "federated.local.lr=1e38", "federated.local.schedule={kind: stages, stages: [{factor: 1e-39, length: 3}, {length: 2}, {factor: 1e-39}]}"},
	} {
		task := task(t, file, sets...)
		out := map[string]int{}
		_, w, err := Run(t.Context(), task, Options{Cores: 2}, func(r *watch.Round) error {
			for _, c := range r.Clients {
				out[c.Outcome]++
			}
			return nil
		})
		if err != nil || out[watch.NotFinite] == 0 {
			t.Fatalf("%v: outcomes %v, %v", sets, out, err)
		}
		t.Logf("%v: outcomes %v", sets, out)
		if got, want := checkpoint.Digest(w), inCluster(t, task); got != want {
			t.Errorf("%v: digests: simulation %.8s, cluster %.8s", sets, got, want)
		}
	}
}

// A run that ends early for any reason returns the parameters after its last complete round.
func TestEndsEarly(t *testing.T) {
	short := simulated(t, task(t, file, "federated.rounds=4"), 2)
	ctx, cancel := context.WithCancel(t.Context())
	_, w, err := Run(ctx, task(t, file), Options{Cores: 2}, func(r *watch.Round) error {
		if r.Round == 4 {
			cancel()
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) || checkpoint.Digest(w) != short {
		t.Errorf("cancelled after round 4: %v, digest %.8s, want that of 4 rounds, %.8s", err, checkpoint.Digest(w), short)
	}
	if _, _, err = Run(t.Context(), task(t, file, "memory_budget=1MiB", "aggregate.rule=median", "model={kind: mlp, hidden: [400]}"), Options{Cores: 2}, nil); err == nil || !strings.Contains(err.Error(), "the deltas of the 12 clients of a round take") {
		t.Errorf("little memory: %v", err)
	}
	_, w, err = Run(t.Context(), task(t, file, "strategy=FedAvg", "optimizer.hyper.lr=1e39"), Options{Cores: 2}, func(*watch.Round) error { return nil })
	if !errors.Is(err, ErrNotFinite) || wire.FirstNonFinite(w) >= 0 {
		t.Errorf("a server's rate of 1e39: %v, want %v and the parameters before", err, ErrNotFinite)
	}
}

// Custom workers can be clients with their own data. They push the role delta, and need no built-in model.
func TestOwnClients(t *testing.T) {
	s, err := parse(`
name: own
workers: 1
model: {kind: tensors, tensors: [{name: x, shape: [3]}]}
data: {name: none}
federated: {clients: 2, rounds: 5}
`)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := local.Start(ctx, local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	rec, err := c.Submit(ctx, job.NewRecord(s, nil))
	if err != nil {
		t.Fatal(err)
	}
	w, err := client.Join(ctx, client.Options{Conn: c.Connect("mine"), Job: s.Name, Worker: "mine"})
	if err != nil {
		t.Fatal(err)
	}
	targets := [][]float32{{1, 2, 3}, {5, 6, 7}}
	for {
		work, err := w.Pull(ctx)
		if errors.Is(err, client.ErrDone) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, rank := range work.Ranks {
			delta := make([]float32, 3)
			for i := range delta {
				delta[i] = targets[rank][i] - work.Params[i]
			}
			con := client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Extra: map[optim.Role][]float32{optim.Delta: delta}, Examples: float64(1 + 2*rank)}
			if err := w.Push(ctx, con); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	snap, err := c.Fetch(ctx, rec)
	if err != nil {
		t.Fatal(err)
	}
	if want := []float32{4, 5, 6}; !slices.Equal(snap.Params, want) { // The clients have one and three examples.
		t.Errorf("got %v, want the mean by examples, %v", snap.Params, want)
	}
}

// The command's built-in example is the job that the manual shows.
func TestExample(t *testing.T) {
	b, err := os.ReadFile("../../../cmd/internal/frontend/jobflags/federated.yaml")
	if err != nil {
		t.Fatal(err)
	}
	accuracy := map[string]float64{}
	for _, s := range []string{"FedAvg", "FedYogi"} {
		_, _, err := Run(t.Context(), task(t, string(b), "strategy="+s), Options{Cores: 2}, func(r *watch.Round) error { accuracy[s] = r.Accuracy; return nil })
		if err != nil {
			t.Fatal(err)
		}
	}
	if accuracy["FedAvg"] < 0.7 || accuracy["FedYogi"] < 0.88 || accuracy["FedYogi"] < accuracy["FedAvg"]+0.05 {
		t.Errorf("accuracies %v", accuracy)
	}
}

// The requested number of clients evaluate, on examples that they do not train on.
func TestJudges(t *testing.T) {
	task := task(t, file, "federated.fraction_evaluate=0.5", "federated.holdout=0.25", "federated.rounds=3", "eval.every=2")
	held, trained := 0, 0
	for i := range task.Parts {
		held, trained = held+len(task.Held[i]), trained+len(task.Parts[i])
		if slices.ContainsFunc(task.Held[i], func(x int) bool { return slices.Contains(task.Parts[i], x) }) {
			t.Errorf("client %d trains on what it holds out", i)
		}
	}
	if held+trained != task.Train.N || held < task.Train.N/5 || held > task.Train.N/4 {
		t.Errorf("%d held out and %d trained on, of %d", held, trained, task.Train.N)
	}
	var rounds []*watch.Judged
	note := func(r *watch.Round) error {
		rounds = append(rounds, r.Judged)
		var right, examples float64
		for _, e := range r.ClientEvaluations {
			right += math.Round(e.Metrics["accuracy"] * float64(e.Examples))
			examples += float64(e.Examples)
		}
		if r.Judged != nil && (len(r.ClientEvaluations) != r.Judges || right/examples != *r.ClientAccuracy) {
			t.Errorf("round %d: the clients' results %v do not give %+v", r.Round, r.ClientEvaluations, r.Judged)
		}
		return nil
	}
	if _, _, err := Run(t.Context(), task, Options{Cores: 2}, note); err != nil {
		t.Fatal(err)
	}
	if rounds[0] != nil || rounds[1] == nil || rounds[1].Judges != 6 || !(*rounds[2].ClientAccuracy > 0.3 && rounds[2].ClientLoss > 0) {
		t.Errorf("judged %+v", rounds)
	}
}
