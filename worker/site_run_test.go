package worker_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"tributary/comm"
	"tributary/comm/wire"
	"tributary/fedopt"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/measure"
	"tributary/sim/local"
	"tributary/worker"
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

type opener = func(*job.Record, *plan.Worker) (worker.Site, error)

// runSites runs a job with one registered client for each opener, and returns their results and the recorded rounds.
func runSites(t *testing.T, spec *job.Spec, initial []float32, sites ...opener) (results []worker.SiteResult, rounds []*watch.Round) {
	t.Helper()
	dir := t.TempDir()
	c := must(local.Start(t.Context(), local.Options{Dir: dir}))
	if rec := must(worker.NewRecord(spec)); initial == nil {
		must(c.Submit(t.Context(), rec))
	} else {
		must(c.SubmitFrom(t.Context(), rec, initial))
	}
	results = make([]worker.SiteResult, len(sites))
	g, ctx := errgroup.WithContext(t.Context())
	for i, open := range sites {
		g.Go(func() (err error) {
			name := fmt.Sprint("site-", i)
			conn := c.Connect(name)
			results[i], err = worker.RunSite(ctx, worker.SiteOptions{Options: worker.Options{Data: conn, Job: spec.Name, Name: name}, Client: &i, Open: open, Final: i == 0})
			return errors.Join(err, conn.Close())
		})
	}
	if err := errors.Join(g.Wait(), c.Close()); err != nil {
		t.Fatal(err)
	}
	if err := federated.ReadRounds(filepath.Join(dir, "ps-1", spec.Name), func(r *watch.Round) error { rounds = append(rounds, r); return nil }); err != nil {
		t.Fatal(err)
	}
	return results, rounds
}

func TestRegisteredClientsEqualTheSimulation(t *testing.T) {
	t.Parallel()
	for _, data := range []string{"scaling: range", "scaling: standard", "regression: true"} {
		t.Run(data, func(t *testing.T) { sitesEqualTheSimulation(t, data) })
	}
}

func sitesEqualTheSimulation(t *testing.T, data string) {
	dir, table := t.TempDir(), "age,ward,outcome\n"
	for i := range 120 {
		table += fmt.Sprintf("%d,%s,%d\n", 20+i*7%61, []string{"icu", "day", "surgery"}[i%3], i*7%61/25)
	}
	must(0, os.WriteFile(filepath.Join(dir, "all.csv"), []byte(table), 0o644))
	const rest = "strategy: SCAFFOLD\ntimeouts: {retry: 20ms}\n" +
		"federated: {clients: 4, rounds: 5, min_available_nodes: 4, fraction_train: 0.5, fraction_evaluate: 0.75, holdout: 0.2}\n"
	simulated := must(jobfile.Parse(fmt.Appendf(nil, "%sdata: {path: %q, %s}", rest, filepath.Join(dir, "all.csv"), data)))
	var wantRounds []*watch.Round
	_, want, err := federated.Run(t.Context(), must(worker.NewTask(simulated)), federated.Options{}, func(r *watch.Round) error {
		wantRounds = append(wantRounds, r)
		return nil
	})
	must(0, err)

	path := func(client int) string { return filepath.Join(dir, fmt.Sprint(client)) }
	must(0, os.WriteFile(path(-1), must(json.Marshal(must(worker.Split(simulated, path)))), 0o644))
	var sites []opener
	for client := range 4 {
		sites = append(sites, worker.OpenFile(path(client), slog.New(slog.DiscardHandler)))
	}
	results, rounds := runSites(t, must(jobfile.Parse(fmt.Appendf(nil, "%sdata: {name: local, schema: %q}", rest, path(-1)))), nil, sites...)
	if !slices.Equal(results[0].Params, want) || len(rounds) != len(wantRounds) {
		t.Fatalf("after %d rounds the parameters are %v, and %v in the simulation", len(rounds), results[0].Params, want)
	}
	for i, r := range rounds {
		if w := wantRounds[i]; r.Judges != 3 || !sameAccuracy(r.ClientAccuracy, w.ClientAccuracy) || math.Abs(r.ClientLoss-w.ClientLoss) > 1e-12 {
			t.Errorf("round %d: evaluated %+v, and %+v in the simulation", r.Round, r.Judged, w.Judged)
		}
		if own := wantRounds[i].ClientEvaluations; len(own) != 3 || simulated.Data.Regression && own[0].Metrics["rmse"] == 0 {
			t.Errorf("round %d of the simulation has the clients' results %v", r.Round, own)
		}
		if got, want := r.ClientMetrics, wantRounds[i].ClientMetrics; simulated.Data.Regression && (got["rmse"] == 0 || math.Abs(got["rmse"]-want["rmse"])+math.Abs(got["r2"]-want["r2"]) > 1e-9) {
			t.Errorf("round %d: evaluated %v, and %v in the simulation", r.Round, got, want)
		}
	}
}

// adder is a site that adds its number plus one to all parameters, and reports that as a metric.
type adder struct {
	spoil func(*fedopt.Round[float32], *measure.Answer) error
}

func (s adder) open(*job.Record, *plan.Worker) (worker.Site, error) { return s, nil }

func (s adder) Fit(_ context.Context, call worker.SiteCall, r *fedopt.Round[float32]) (a measure.Answer, err error) {
	for i, x := range r.X {
		r.Delta[i] = x + float32(call.Client+1)
	}
	r.ToDelta()
	if a = (measure.Answer{Examples: 1, Metrics: map[string]float64{"added": float64(call.Client + 1)}}); s.spoil != nil {
		err = s.spoil(r, &a)
	}
	return a, err
}

func (s adder) Evaluate(_ context.Context, call worker.SiteCall, params []float32) (measure.Answer, error) {
	if s.spoil != nil {
		return measure.Answer{Examples: 1, Loss: math.NaN()}, nil
	}
	return measure.Answer{Examples: 1, Metrics: map[string]float64{"first": float64(params[0]), "round": float64(call.Round)}}, nil
}

const tensorsJob = "data: local\ntimeouts: {retry: 20ms}\nmodel: {kind: tensors, tensors: [{name: w, shape: [2]}, {name: count, shape: [1], buffer: true}]}\n"

func TestRoundsContinueWithoutFailingSites(t *testing.T) {
	t.Parallel()
	sites := []opener{adder{}.open, adder{}.open}
	for _, spoil := range []func(*fedopt.Round[float32], *measure.Answer) error{
		func(*fedopt.Round[float32], *measure.Answer) error { return errors.New("out of memory") },
		func(r *fedopt.Round[float32], _ *measure.Answer) error { r.Delta[2] = float32(math.NaN()); return nil },
		func(_ *fedopt.Round[float32], a *measure.Answer) error { a.Examples = 0; return nil },
		func(_ *fedopt.Round[float32], a *measure.Answer) error { a.Examples = -1; return nil },
	} {
		sites = append(sites, adder{spoil}.open)
	}
	spec := must(jobfile.Parse([]byte(tensorsJob + "federated: {clients: 6, rounds: 2, min_available_nodes: 6, fraction_evaluate: 1}")))
	results, rounds := runSites(t, spec, []float32{10, 20, 30}, sites...)
	if got := results[0].Params; !slices.Equal(got, []float32{13, 23, 33}) || len(rounds) != 2 {
		t.Fatalf("got %v after %d rounds", got, len(rounds))
	}
	r := rounds[1]
	if r.FitMetrics["added"] != 1.5 || r.Judges != 2 || r.ClientMetrics["first"] != 13 || r.ClientMetrics["round"] != 2 {
		t.Errorf("recorded %+v", r)
	}
	outcomes := []string{watch.Counted, watch.Counted, watch.Failed, watch.NotFinite, watch.Failed, watch.Failed}
	for _, c := range r.Clients {
		if c.Outcome != outcomes[c.Client] {
			t.Errorf("recorded %+v", c)
		}
	}
}

func TestClientsPullOnlyWhenInvited(t *testing.T) {
	t.Parallel()
	spec := must(jobfile.Parse([]byte(tensorsJob + "federated: {clients: 5, rounds: 6, min_available_nodes: 5, fraction_train: 0.4}")))
	results, _ := runSites(t, spec, nil, slices.Repeat([]opener{adder{}.open}, 5)...)
	for _, r := range results {
		if r.Wire.BytesIn != r.Pushed*3*4 {
			t.Errorf("client %d trained in %d rounds and received %d bytes", r.Client, r.Pushed, r.Wire.BytesIn)
		}
	}
}

// neverAdmitted turns a site's join requests into requests for the job's decisions. The site then learns of the job's
// end inside Join, as it otherwise does only if the decisions are faster than its goroutine.
type neverAdmitted struct{ comm.Conn }

func (c neverAdmitted) Publish(subject string, h *wire.Header, payload []byte) error {
	changed := *h
	if h.Kind == wire.Join {
		changed.Kind = wire.AskNews
		changed.Seq = 1
		changed.Text = ""
	}
	return c.Conn.Publish(subject, &changed, payload)
}

func TestLateSiteIsWarnedWheneverItLearnsOfTheEnd(t *testing.T) {
	t.Parallel()
	spec := must(jobfile.Parse([]byte(tensorsJob + "federated: {clients: 1, rounds: 2, min_available_nodes: 1}")))
	c := must(local.Start(t.Context(), local.Options{Dir: t.TempDir()}))
	defer c.Close()
	must(c.Submit(t.Context(), must(worker.NewRecord(spec))))
	warningsOf := func(name string, conn comm.Conn) string {
		defer conn.Close()
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		o := worker.Options{Data: conn, Job: spec.Name, Name: name, Logger: logger}
		if res := must(worker.RunSite(t.Context(), worker.SiteOptions{Options: o, Open: adder{}.open})); res.Ended != watch.Finished {
			t.Errorf("%s ends with %q", name, res.Ended)
		}
		return log.String()
	}
	if got := warningsOf("early", c.Connect("early")); got != "" {
		t.Errorf("the site that trained is warned: %s", got)
	}
	for name, conn := range map[string]comm.Conn{"late": c.Connect("late"), "later": neverAdmitted{c.Connect("later")}} {
		if got := warningsOf(name, conn); !strings.Contains(got, "ended before this site registered") || !strings.Contains(got, "1 of 1 sites") {
			t.Errorf("the site %s gets the warnings %q", name, got)
		}
	}
	if got := warningsOf("early", neverAdmitted{c.Connect("again")}); got != "" {
		t.Errorf("the site that trained is warned after a restart: %s", got)
	}
}

// sameAccuracy reports whether two accuracies agree, or are both absent as in a regression.
func sameAccuracy(a, b *float64) bool {
	return a == nil && b == nil || a != nil && b != nil && math.Abs(*a-*b) <= 1e-12
}
