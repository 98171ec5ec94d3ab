package node_test

import (
	"errors"
	"testing"

	"tributary/cluster/admin"
	"tributary/comm/broker"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/internal/server/node"
	"tributary/job"
)

// A job that waits for workers can be stopped, goes on when it is asked to, and
// leaves its name to another job.
func TestWithdraw(t *testing.T) {
	p := newPlace(t, 4, 0, broker.Options{})
	rec, err := admin.Job(t.Context(), p.auth, p.job)
	if err != nil {
		t.Fatal(err)
	}
	stop := &ledger.Decision{N: 1, Kind: ledger.Stop, Reason: "asked to stop"}
	if err := node.Decide(t.Context(), p.auth, p.job, stop); err != nil {
		t.Fatal(err)
	}
	other := *rec.Spec
	other.Steps = 1
	again, err := admin.Submit(t.Context(), p.auth, job.NewRecord(&other, nil))
	if err != nil {
		t.Fatalf("its name is not free: %v", err)
	}
	if again.Spec.Steps != 1 {
		t.Errorf("the job of the name has %d steps, want 1", again.Spec.Steps)
	}
	w := p.join("w", p.dial(p.url))
	for {
		work, err := w.Pull(t.Context())
		if errors.Is(err, client.ErrDone) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, rank := range work.Ranks {
			if err := w.Push(t.Context(), client.Contribution{Rank: rank, Step: work.Step, Version: work.Version, Grad: make([]float32, 4), Examples: 1}); err != nil {
				t.Fatal(err)
			}
		}
	}
	noError(t, w.Close())
}
