package federated

import (
	"context"
	"errors"
	"slices"
	"testing"

	"tributary/fedopt"
	"tributary/internal/core/watch"
	"tributary/measure"
	"tributary/worker"
)

// leavingSite is an [addingSite] whose client 3 is left out of round 2.
type leavingSite struct{ addingSite }

func (s *leavingSite) Fit(ctx context.Context, c worker.SiteCall, r *fedopt.Round[float32]) (measure.Answer, error) {
	if c.Round == 2 && c.Client == 3 {
		return measure.Answer{}, &LeftOut{Reason: "raised OSError", Err: errSite}
	}
	return s.addingSite.Fit(ctx, c, r)
}

func TestLeftOut(t *testing.T) {
	c := addingJob(t, "FedAvg")
	c.Site = &leavingSite{}
	var aggregated [][]int
	c.Hooks.Aggregate = func(_ context.Context, _ uint64, _ []float32, clients []int) (bool, error) {
		aggregated = append(aggregated, slices.Sorted(slices.Values(clients)))
		return false, nil
	}
	var rounds []watch.Round
	note := func(r *watch.Round) error { rounds = append(rounds, *r); return nil }
	_, w, err := RunCustom(t.Context(), c, Options{}, note)
	if want := float32(10 + 2 + 8.0/6 + 2); err != nil || max(w[0]-want, want-w[0]) > 1e-5 {
		t.Fatalf("got %v, %v; want %v", w, err, want)
	}
	if !slices.Equal(aggregated[1], []int{0, 1, 2}) {
		t.Errorf("the hook got the clients %v in round 2", aggregated[1])
	}
	if want := (watch.Drawn{Client: 3, Outcome: watch.Failed, Reason: "raised OSError"}); !slices.Contains(rounds[1].Clients, want) {
		t.Errorf("round 2 has the clients %+v", rounds[1].Clients)
	}
	c.Record.Spec.OnBad = "halt"
	if _, _, err := RunCustom(t.Context(), c, Options{}, note); !errors.Is(err, errSite) {
		t.Errorf("with on_bad: halt, got %v; want the site's error", err)
	}
}
