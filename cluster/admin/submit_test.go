package admin

import (
	"context"
	"errors"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/internal/core/protocol"
	"tributary/job"
	"tributary/layout"
)

// failsFirstList is a store whose first listing fails.
type failsFirstList struct {
	authority.Authority
	failed bool
}

func (a *failsFirstList) List(ctx context.Context, prefix string) ([]authority.Entry, error) {
	if !a.failed {
		a.failed = true
		return nil, errors.New("the store has no leader")
	}
	return a.Authority.List(ctx, prefix)
}

func TestJobUsesAllServersAfterAFailedListing(t *testing.T) {
	store := &failsFirstList{Authority: authority.NewMemory(nil)}
	for _, name := range []string{"ps-1", "ps-2", "ps-3"} {
		if _, err := store.Lease(t.Context(), NodePrefix+name, []byte(protocol.OwnVersions().String()), time.Hour); err != nil {
			t.Fatal(err)
		}
	}
	spec := job.Default()
	spec.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{1 << 20}}}}
	spec.Data = job.Data{Name: "none"}
	_, pipe, err := chooseServers(t.Context(), store, job.NewRecord(spec, nil))
	if err != nil {
		t.Fatal(err)
	}
	if pipe.Servers != 3 {
		t.Errorf("the job uses %d of 3 servers", pipe.Servers)
	}
}
