package federated

import (
	"bytes"
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"tributary/fedopt"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
	"tributary/worker"
)

// sameFiles requires that two runs have recorded the same rounds, decisions and digests.
func sameFiles(t *testing.T, a, b string) {
	t.Helper()
	for _, name := range []string{watch.RoundsFile, DecisionsFile} {
		x, _ := os.ReadFile(filepath.Join(a, name))
		y, _ := os.ReadFile(filepath.Join(b, name))
		if len(x) == 0 || !bytes.Equal(x, y) {
			t.Errorf("the runs differ in %s", name)
		}
	}
}

// A run with running sums, also one that has crashed and resumed, equals a run that keeps its updates.
func TestSumsOfBuiltInModels(t *testing.T) {
	for _, sets := range [][]string{
		{"strategy=FedBuff"}, {"strategy=FedYogi", "encoding=int8"}, {"strategy=FedNova"}, {"strategy=FedDyn"},
		{"strategy=SCAFFOLD", "closing.late=drop", "on_bad=null", "federated.max_delta=0.5"},
	} {
		t.Run(strings.Join(sets, " "), func(t *testing.T) {
			task, kept, added := task(t, impatient, sets...), t.TempDir(), t.TempDir()
			run(t, task, Options{Dir: kept})
			died := errors.New("killed")
			o := Options{Cores: 3, Dir: added, adds: true, saves: func(round uint64) bool { return round == 4 }}
			_, _, err := Run(t.Context(), task, o, func(r *watch.Round) error {
				if r.Round == 9 {
					return died
				}
				return nil
			})
			if !errors.Is(err, died) {
				t.Fatal(err)
			}
			run(t, task, Options{Cores: 2, Dir: added, adds: true, Resume: true})
			sameFiles(t, kept, added)
		})
	}
}

// wideSites has a round of 1.9 MB, whose running sums take 0.32 MB.
const wideSites = `
name: wide
model: {kind: tensors, tensors: [{name: w, shape: [30000]}, {name: b, shape: [3], buffer: true}, {name: v, shape: [10000]}]}
data: {name: local}
federated: {clients: 12, rounds: 3}
`

// wavyLane moves each parameter by an amount that depends on it and on the client.
type wavyLane struct {
	addingSite
	trained []float32
	fits    *atomic.Int64
	odd     float32 // if not 0, the last parameter of client 5 in round 2
}

func (s *wavyLane) Train(_ context.Context, c worker.SiteCall, r *fedopt.Round[float32]) ([]float32, measure.Answer, error) {
	s.fits.Add(1)
	s.trained = s.trained[:0]
	for i, x := range r.X {
		s.trained = append(s.trained, 0.9*x+float32((i+7*c.Client)%13-6)/float32(100+c.Client))
	}
	if s.odd != 0 && c.Client == 5 && c.Round == 2 {
		s.trained[len(r.X)-1] = s.odd
	}
	return s.trained, measure.Answer{Examples: float64(3 + c.Client), Loss: float64(c.Client)}, nil
}

func (s *wavyLane) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	trained, answer, err := s.Train(ctx, c, r)
	copy(r.Delta, trained)
	r.ToDelta()
	return answer, err
}

// wideRun is a run of wideSites.
type wideRun struct {
	lanes int // 0 uses Custom.Site
	odd   float32
	adds  bool
	hooks Hooks

	params   []float32
	fits     atomic.Int64
	warnings []string
	err      error
}

func (w *wideRun) run(t *testing.T, sets ...string) *wideRun {
	t.Helper()
	spec, err := parse(wideSites, sets...)
	if err != nil {
		t.Fatal(err)
	}
	c := Custom{Record: job.NewRecord(spec, nil), Initial: make([]float32, 40003), Hooks: w.hooks, Site: &wavyLane{fits: &w.fits, odd: w.odd}}
	for range w.lanes {
		c.Lanes = append(c.Lanes, &wavyLane{fits: &w.fits, odd: w.odd})
	}
	o := Options{Cores: 2, adds: w.adds, Warn: func(text string) { w.warnings = append(w.warnings, text) }}
	_, w.params, w.err = RunCustom(t.Context(), c, o, func(*watch.Round) error { return nil })
	return w
}

func TestSumsOfOwnClients(t *testing.T) {
	const private, noBuffers = "privacy={epsilon: 500, delta: 1e-3, noise: 2", "model.tensors=[{name: w, shape: [40003]}]"
	for _, c := range []struct {
		odd      float32
		sets     []string
		repeated bool
	}{
		{}, {sets: []string{"encoding=int8"}}, {sets: []string{"federated.max_delta=1e12"}},
		{sets: []string{private + ", clip: 1}", noBuffers, "federated.fraction_train=0.5"}, odd: 5000},
		{sets: []string{private + ", clip: adaptive}", noBuffers, "federated.fraction_train=0.1"}},
		{odd: float32(math.NaN())}, {odd: 1003}, {odd: 5000, repeated: true}, {odd: 5000, sets: []string{"federated.max_delta=10"}},
	} {
		if !slices.Contains(c.sets, noBuffers) {
			c.sets = append(c.sets, "closing.quorum=11")
		}
		want := (&wideRun{odd: c.odd}).run(t, c.sets...)
		for _, got := range []*wideRun{{lanes: 2}, {adds: true}, {adds: true, lanes: 3}} {
			got.odd = c.odd
			if got.run(t, c.sets...); want.err != nil || got.err != nil || !slices.Equal(got.params, want.params) {
				t.Errorf("%+v with %d lanes: the parameters differ (%v, %v)", c, got.lanes, want.err, got.err)
			}
			if repeated := got.fits.Load() > want.fits.Load(); repeated != (c.repeated && got.adds) || len(got.warnings) != len(want.warnings) {
				t.Errorf("%+v: %d calls and the warnings %q, and otherwise %d and %q", c, got.fits.Load(), got.warnings, want.fits.Load(), want.warnings)
			}
		}
	}
}

// Above memory_budget a round cannot be repeated with its updates kept, so it rejects a large one as a cluster does.
func TestSumsAboveTheBudget(t *testing.T) {
	const small, warning = "memory_budget=1MiB", "reject an update with an element above 1000: set federated.max_delta"
	want := (&wideRun{odd: 1003}).run(t, "federated.max_delta=1000", "closing.quorum=11")
	got := (&wideRun{odd: 1003, lanes: 2}).run(t, small, "closing.quorum=11")
	if got.err != nil || !slices.Equal(got.params, want.params) || len(got.warnings) != 1 ||
		!strings.HasPrefix(got.warnings[0], "client 5 in round 2: ") || !strings.Contains(got.warnings[0], warning) {
		t.Errorf("the run differs from one with that limit, or lacks the warning: %v, %q", got.err, got.warnings)
	}
	if got := (&wideRun{lanes: 2}).run(t, small); got.err != nil || len(got.warnings) > 0 {
		t.Errorf("a run without large updates: %v, %q", got.err, got.warnings)
	}
	hook := Hooks{Aggregate: func(context.Context, uint64, []float32, []int) (bool, error) { return false, nil }}
	for text, got := range map[string]*wideRun{
		warning:                        (&wideRun{odd: 1003}).run(t, small, "on_bad=halt"),
		"the deltas of the 12 clients": (&wideRun{hooks: hook}).run(t, small),
		"of a round take":              (&wideRun{}).run(t, small, "aggregate.rule=median"),
	} {
		if got.err == nil || !strings.Contains(got.err.Error(), text) {
			t.Errorf("got %v, want %q", got.err, text)
		}
	}
}

func TestWhichRoundsAdd(t *testing.T) {
	const mb = 1 << 20
	for _, c := range []struct {
		clients, cores   int
		repeatable, adds bool
	}{{6, 1, true, false}, {7, 1, true, true}, {7, 5, true, false}, {100, 1, false, false}, {101, 1, false, true}, {101, 200, true, true}} {
		m := roundMemory{clients: c.clients, client: 10 * mb, sums: 20 * mb, budget: 1000 * mb, canAdd: true}
		if got := m.adds(c.cores, c.repeatable); got != c.adds || m.check() != nil {
			t.Errorf("%+v: got %v, %v", c, got, m.check())
		}
	}
	m := roundMemory{clients: 9, client: 10 * mb, sums: 20 * mb, budget: 19 * mb, canAdd: true}
	if err := m.check(); err == nil || !strings.Contains(err.Error(), "the running sums of a round take 20MiB") {
		t.Errorf("sums above the budget: %v", err)
	}
}

// slowDisk is a site whose save of round 1 ends only when a client has been called for round 2.
type slowDisk struct {
	addingSite
	called chan struct{}
	begun  bool
	err    error
}

func (s *slowDisk) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	if c.Round == 2 && c.Client == 11 {
		close(s.called)
	}
	return s.addingSite.Fit(ctx, c, r)
}

func (*slowDisk) Rewind(uint64) error { return nil }

func (s *slowDisk) Save(_ uint64, saveRun func() error) error {
	if !s.begun { // A run waits for its first save.
		s.begun = true
		return saveRun()
	}
	<-s.called
	return errors.Join(s.err, saveRun())
}

// The next round trains during a save. The save still holds the earlier round, and its error ends the run.
func TestSaveBesideTheNextRound(t *testing.T) {
	spec, err := parse(wideSites, "strategy=FedAdam")
	if err != nil {
		t.Fatal(err)
	}
	run := func(site *slowDisk, o Options) error {
		site.called = make(chan struct{})
		c := Custom{Record: job.NewRecord(spec, nil), Initial: make([]float32, 40003), Site: site, States: site}
		o.saves = func(round uint64) bool { return round == 1 }
		_, _, err := RunCustom(t.Context(), c, o, func(*watch.Round) error { return nil })
		return err
	}
	whole, parts, resumed := t.TempDir(), t.TempDir(), &slowDisk{}
	if err := run(&slowDisk{err: errSite}, Options{Dir: parts}); !errors.Is(err, errSite) {
		t.Fatalf("got %v, want the error of the save", err)
	}
	if err := errors.Join(run(&slowDisk{}, Options{Dir: whole}), run(resumed, Options{Dir: parts, Resume: true})); err != nil || resumed.calls != 24 {
		t.Fatalf("%v; the resumed run made %d calls, want 24", err, resumed.calls)
	}
	sameFiles(t, whole, parts)
}
