package federated

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"tributary/fedopt"
	"tributary/internal/core/round"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/measure"
	"tributary/worker"
)

// addingSite adds the client's number to every parameter. Client c has c+1 examples.
type addingSite struct {
	failIn uint64 // the round in which client 1 fails
	calls  int
}

var errSite = errors.New("the disk is full")

func (s *addingSite) Fit(_ context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	if s.calls++; c.Round == s.failIn && c.Client == 1 {
		return measure.Answer{}, errSite
	}
	for i, x := range r.X {
		r.Delta[i] = x + float32(c.Client)
	}
	r.ToDelta()
	return measure.Answer{Examples: float64(c.Client + 1), Metrics: map[string]float64{"number": float64(c.Client)}}, nil
}

func (s *addingSite) Evaluate(_ context.Context, _ worker.SiteCall, params []float32) (measure.Answer, error) {
	return measure.Answer{Examples: 1, Loss: float64(params[0])}, nil
}

func TestRunCustom(t *testing.T) {
	spec, err := jobfile.Parse([]byte(`{model: {kind: tensors, tensors: [{name: w, shape: [1]}, {name: b, shape: [1], buffer: true}]}, data: {name: local},
  federated: {clients: 4, rounds: 3, fraction_evaluate: 1}, optimizer: {hyper: {lr: 0.5}}}`))
	if err != nil {
		t.Fatal(err)
	}
	builtIn := *spec
	builtIn.Data.Name = "none"
	_, _, err = RunCustom(t.Context(), Custom{Record: job.NewRecord(&builtIn, nil)}, Options{}, nil)
	if err == nil || !strings.Contains(err.Error(), "want model.kind: tensors and data.name: local") {
		t.Errorf("a job without registered clients: %v", err)
	}
	var last *watch.Round
	run := func(site *addingSite) ([]float32, error) {
		c := Custom{Record: job.NewRecord(spec, nil), Initial: []float32{10, 10}, Site: site}
		_, w, err := RunCustom(t.Context(), c, Options{Cores: 2}, func(r *watch.Round) error { last = r; return nil })
		return w, err
	}
	// The weighted mean of the clients' numbers is 2. The server's rate halves it for the parameter, but not for the buffer.
	if w, err := run(&addingSite{}); err != nil || !slices.Equal(w, []float32{13, 16}) {
		t.Fatalf("got %v, %v; want 13 and 16", w, err)
	}
	if last.FitMetrics["number"] != 2 || last.Judges != 4 || last.ClientLoss != 13 {
		t.Errorf("the last round is %+v with %+v", last, last.Judged)
	}
	failing := &addingSite{failIn: 2}
	if w, err := run(failing); !errors.Is(err, errSite) || !slices.Equal(w, []float32{11, 12}) || failing.calls != 6 {
		t.Errorf("got %v, %v after %d calls; want the parameters of round 1 and the site's error after 6", w, err, failing.calls)
	}
}

func addingJob(t *testing.T, strategy string) Custom {
	spec, err := jobfile.Parse([]byte(`{model: {kind: tensors, tensors: [{name: w, shape: [1]}]}, data: {name: local},
  federated: {clients: 4, rounds: 3}, strategy: ` + strategy + `}`))
	if err != nil {
		t.Fatal(err)
	}
	return Custom{Record: job.NewRecord(spec, nil), Initial: []float32{10}, Site: &addingSite{}}
}

func TestCallbacksCannotChangeTraining(t *testing.T) {
	var starts []float32
	c := addingJob(t, "FedAvg")
	c.Site = &watchingSite{starts: &starts}
	c.Evaluate = func(_ context.Context, _ uint64, params []float32) ([]measure.Value, error) {
		clear(params)
		return nil, nil
	}
	c.Hooks.AfterRound = func(_ context.Context, _ *round.Question, params []float32) (bool, error) {
		clear(params)
		return false, nil
	}
	_, _, err := RunCustom(t.Context(), c, Options{}, func(*watch.Round) error { return nil })
	if got := slices.Compact(starts); err != nil || !slices.Equal(got, []float32{10, 12, 14}) {
		t.Errorf("the rounds start from %v, with the error %v; want 10, 12 and 14", got, err)
	}
}

// watchingSite records the first parameter with which each call of Fit starts.
type watchingSite struct {
	addingSite
	starts *[]float32
}

func (s *watchingSite) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	*s.starts = append(*s.starts, r.X[0])
	return s.addingSite.Fit(ctx, c, r)
}

func TestSiteIsRefusedForCorrections(t *testing.T) {
	_, _, err := RunCustom(t.Context(), addingJob(t, "SCAFFOLD"), Options{}, nil)
	if err == nil || !strings.Contains(err.Error(), "changes the local steps") {
		t.Errorf("got %v, want a refusal", err)
	}
}
