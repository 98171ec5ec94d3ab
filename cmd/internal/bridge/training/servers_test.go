package training

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/core/protocol"
	"tributary/internal/test/bubble"
	"tributary/job"
	"tributary/layout"
)

func TestNewJobWaitsForTheServersOfItsList(t *testing.T) {
	for _, secondComes := range []time.Duration{0, 5 * time.Second, time.Minute} {
		bubble.Test(t, func(t *testing.T) {
			auth := authority.NewMemory(nil)
			lease := func(name string) {
				if _, err := auth.Lease(t.Context(), admin.NodePrefix+name, []byte(protocol.OwnVersions().String()), time.Hour); err != nil {
					t.Error(err)
				}
			}
			lease("ps-1")
			defer time.AfterFunc(secondComes, func() { lease("ps-2") }).Stop()
			began := time.Now()
			warned := false
			Machines{Place: Place{Servers: 2}}.awaitServers(t.Context(), auth, job.Default(), func(string) { warned = true })
			want := min(secondComes, leasePatience)
			if waited := time.Since(began); waited < want || waited > want+time.Second || warned != (secondComes > leasePatience) {
				t.Errorf("the second server comes after %v: the job waited for %v, and warned: %v", secondComes, waited, warned)
			}
		})
	}
}

// slowStore is a store whose listings time out until a given time.
type slowStore struct {
	authority.Authority
	until time.Time
}

func (s slowStore) List(ctx context.Context, prefix string) ([]authority.Entry, error) {
	if time.Now().Before(s.until) {
		return nil, authority.ErrUnavailable
	}
	return s.Authority.List(ctx, prefix)
}

func TestScriptWaitsForSlowStore(t *testing.T) {
	for slowFor, want := range map[time.Duration]error{2 * time.Minute: nil, time.Hour: authority.ErrUnavailable} {
		bubble.Test(t, func(t *testing.T) {
			auth := slowStore{authority.NewMemory(nil), time.Now().Add(slowFor)}
			if _, err := auth.Lease(t.Context(), admin.NodePrefix+"ps-1", []byte(protocol.OwnVersions().String()), time.Hour); err != nil {
				t.Fatal(err)
			}
			var told bytes.Buffer
			s := NewSession(attach.NewConn(&told, nil, nil), Options{Patience: time.Second, Machines: Machines{Place: Place{Servers: 1}},
				Authority: func(context.Context) (authority.Authority, error) { return auth, nil }})
			spec := job.Default()
			spec.Name, spec.Steps, spec.Data = "slow", 1, job.Data{Name: "none"}
			spec.Model = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{4}}}}
			_, made, err := s.submitter.find(t.Context(), spec, &Description{})
			if !errors.Is(err, want) || made != (want == nil) || !bytes.Contains(told.Bytes(), []byte("store: list nodes")) {
				t.Errorf("slow for %v: made %t, %v; the script was told %.200s", slowFor, made, err, &told)
			}
		})
	}
}
