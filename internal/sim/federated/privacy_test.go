package federated

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"tributary/fedopt"
	"tributary/internal/core/privacy"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/sim/local"
	"tributary/worker"
)

// privateSites has 20 clients, of which a round expects 2. The noise of one round has a standard deviation of 1.
const privateSites = `
name: private
model: {kind: tensors, tensors: [{name: w, shape: [20000]}]}
data: {name: local}
federated: {clients: 20, rounds: 16, fraction_train: 0.1, fraction_evaluate: 1, min_available_nodes: 3}
privacy: {epsilon: 50, delta: 1e-3, clip: 1, noise: 2}
`

// shiftingSite moves every parameter far beyond the clipping norm, and reports things that must not be recorded.
type shiftingSite struct{ t *testing.T }

func (shiftingSite) Fit(_ context.Context, _ worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	for i := range r.Delta {
		r.Delta[i] = 1e4
	}
	return measure.Answer{Examples: 7, Loss: 3, Metrics: map[string]float64{"secret": 1}}, nil
}

func (s shiftingSite) Evaluate(context.Context, worker.SiteCall, []float32) (measure.Answer, error) {
	s.t.Error("a client of a private job was asked to evaluate")
	return measure.Answer{}, nil
}

// checkNoise checks that the parameters of privateSites have the variance of 16 rounds, within 5 standard errors. A
// round without noise would be 6 standard errors.
func checkNoise(t *testing.T, w []float32) {
	t.Helper()
	var sum, squares float64
	for _, x := range w {
		sum, squares = sum+float64(x), squares+float64(x)*float64(x)
	}
	n := float64(len(w))
	if variance := squares/n - sum*sum/n/n; math.Abs(variance/16-1) > 5*math.Sqrt(2/n) || math.Abs(sum/n) > 1 {
		t.Errorf("the parameters have the mean %v and the variance %v, want about 0 and 16", sum/n, variance)
	}
}

func TestPrivateSimulation(t *testing.T) {
	run := func(sets ...string) (rounds []*watch.Round, w []float32) {
		spec, err := parse(privateSites, sets...)
		if err != nil {
			t.Fatal(err)
		}
		c := Custom{Record: job.NewRecord(spec, nil), Initial: make([]float32, 20000), Site: shiftingSite{t}}
		if _, w, err = RunCustom(t.Context(), c, Options{}, func(r *watch.Round) error { rounds = append(rounds, r); return nil }); err != nil {
			t.Fatal(err)
		}
		return rounds, w
	}
	rounds, w := run("federated.latency={median: 1s, spread: 1, dropout: 0.3}", "closing.deadline=2s")
	checkNoise(t, w)
	accountant, outcomes := privacy.NewAccountant(0.1, 2), map[string]int{}
	for _, r := range rounds {
		if r.Privacy.Epsilon != accountant.Epsilon(r.Round, 1e-3) || !r.Privacy.Simulated || r.Loss != 0 || r.FitMetrics != nil || r.Voids != 0 {
			t.Errorf("round %+v with %v", r, r.Privacy)
		}
		for _, c := range r.Clients {
			if outcomes[c.Outcome]++; c != (watch.Drawn{Client: c.Client, Outcome: c.Outcome}) {
				t.Errorf("round %d records %+v", r.Round, c)
			}
		}
	}
	if outcomes[watch.Counted] == 0 || outcomes[watch.Failed] == 0 || outcomes[watch.TooLate] == 0 {
		t.Errorf("outcomes %v, want all three kinds", outcomes)
	}

	budget := fmt.Sprint("privacy.epsilon=", accountant.Epsilon(6, 1e-3)-1e-6)
	rounds, w = run(budget)
	_, same := run(budget)
	_, other := run(budget, "seed=2")
	if len(rounds) != 5 || !slices.Equal(w, same) || slices.Equal(w, other) {
		t.Errorf("%d rounds fit a budget just below that of 6; the result must follow from the seed", len(rounds))
	}
}

// TestPrivateClients runs a job on three servers with 3 of its 20 clients, so that most rounds are empty.
func TestPrivateClients(t *testing.T) {
	run := func() []float32 {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		spec, err := parse(privateSites, "shards=4", "checkpoint.every=4")
		if err != nil {
			t.Fatal(err)
		}
		c, err := local.Start(ctx, local.Options{Servers: 3})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		rec, err := c.Submit(ctx, job.NewRecord(spec, nil))
		if err != nil {
			t.Fatal(err)
		}
		var g errgroup.Group
		for _, name := range []string{"a", "b", "c"} {
			g.Go(func() error {
				link := c.Connect(name)
				_, err := worker.RunSite(ctx, worker.SiteOptions{Options: worker.Options{Data: link, Control: link, Job: rec.Name, Name: name},
					Open: func(*job.Record, *plan.Worker) (worker.Site, error) { return shiftingSite{t}, nil }})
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
		if r := snap.Privacy; r.Epsilon != privacy.NewAccountant(0.1, 2).Epsilon(16, 1e-3) || r.Simulated {
			t.Errorf("the model's guarantee is %v", r)
		}
		return snap.Params
	}
	a, b := run(), run()
	// The keys are random here, so the difference is checked with a margin that fails once in 10²³ runs.
	var squares float64
	for i := range a {
		squares += float64(a[i]-b[i]) * float64(a[i]-b[i])
	}
	if variance := squares / float64(len(a)); math.Abs(variance/32-1) > 0.1 {
		t.Errorf("two runs differ with a variance of %v, want 32 from their independent noise", variance)
	}
}

// TestPrivateDigits measures the accuracy that docs/research/federated-results.md reports.
func TestPrivateDigits(t *testing.T) {
	const file = `{federated: {clients: 1000, rounds: 100, fraction_train: 0.1, local: {lr: 1}}, privacy: {epsilon: 2, delta: 1e-4, clip: 1}, eval: {every: 0}}`
	mean := 0.0
	for seed := 1; seed <= 3; seed++ {
		var last *watch.Round
		if _, _, err := Run(t.Context(), task(t, file, fmt.Sprint("seed=", seed)), Options{}, func(r *watch.Round) error { last = r; return nil }); err != nil {
			t.Fatal(err)
		}
		t.Logf("seed %d: accuracy %.4f, %v", seed, last.Accuracy, last.Privacy)
		if mean += last.Accuracy / 3; last.Round != 100 || last.Privacy.Epsilon > 2 {
			t.Errorf("seed %d ends after round %d with %v", seed, last.Round, last.Privacy)
		}
	}
	if mean < 0.88 {
		t.Errorf("the mean accuracy is %.4f, want 0.88 or more", mean)
	}
}
