package federated

import (
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/fedopt"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/measure"
	"tributary/worker"
)

// divergingSite is an addingSite whose clients 0 and 1 return NaN.
type divergingSite struct{ addingSite }

func (s *divergingSite) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	answer, err := s.addingSite.Fit(ctx, c, r)
	if c.Client < 2 {
		r.Delta[0] = float32(math.NaN())
	}
	return answer, err
}

// runDiverging runs a job of six such clients up to the round stopAt, and requires two updates in each round.
func runDiverging(t *testing.T, federated, closing string, o Options, stopAt uint64) ([]float32, error) {
	t.Helper()
	spec, err := jobfile.Parse([]byte(`{model: {kind: tensors, tensors: [{name: w, shape: [1]}]}, data: {name: local},
  federated: {clients: 6, rounds: 8, latency: {median: 1s, jitter: 1}, ` + federated + `}, closing: {` + closing + `}}`))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := Custom{Record: job.NewRecord(spec, nil), Initial: []float32{0}, Site: &divergingSite{}}
	_, w, err := RunCustom(ctx, c, o, func(r *watch.Round) error {
		if len((&decided{Round: r}).counted()) != 2 {
			t.Errorf("%s, %s: round %d has the clients %+v", federated, closing, r.Round, r.Clients)
		}
		if r.Round == stopAt {
			cancel()
		}
		return nil
	})
	return w, err
}

func TestRejectedUpdatesDoNotCount(t *testing.T) {
	for _, c := range []struct{ federated, closing string }{
		{"fraction_train: 0.34, invite: 2", ""},
		{"fraction_train: 0.34", "quorum: 2"},
		{"fraction_train: 0.34, invite: 1.5", "quorum: 2, late: count, max_lag: 3"},
	} {
		whole, parts := t.TempDir(), t.TempDir()
		want, err := runDiverging(t, c.federated, c.closing, Options{Dir: whole}, 0)
		if err != nil {
			t.Fatal(c, err)
		}
		if _, err := runDiverging(t, c.federated, c.closing, Options{Dir: parts}, 5); !errors.Is(err, context.Canceled) {
			t.Fatal(c, err)
		}
		for _, o := range []Options{{Dir: parts, Resume: true}, {Replay: filepath.Join(whole, DecisionsFile)}} {
			if got, err := runDiverging(t, c.federated, c.closing, o, 0); err != nil || !slices.Equal(got, want) {
				t.Errorf("%v with %+v: got %v, %v; want %v", c, o, got, err, want)
			}
		}
		a, _ := os.ReadFile(filepath.Join(whole, DecisionsFile))
		if b, err := os.ReadFile(filepath.Join(parts, DecisionsFile)); err != nil || !slices.Equal(a, b) {
			t.Errorf("%v: the resumed run has other decisions (%v)", c, err)
		}
	}
	_, err := runDiverging(t, "fraction_train: 1", "quorum: 5", Options{}, 0)
	if err == nil || !strings.Contains(err.Error(), "not finite: 2") {
		t.Errorf("a quorum that cannot be met: %v", err)
	}
}
