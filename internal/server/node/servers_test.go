package node_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/core/protocol"
	"tributary/job"
	"tributary/layout"
)

// Jobs go to servers of this program's version, and submitting says whom to upgrade if
// there are too few.
func TestSubmitToOtherVersions(t *testing.T) {
	a := authority.NewMemory(nil)
	lease := func(name, value string) {
		t.Helper()
		if _, err := a.Lease(t.Context(), "node."+name, []byte(value), time.Minute); err != nil {
			t.Fatal(err)
		}
	}
	older := protocol.OwnVersions()
	older.Numerics--
	lease("old-1", older.String())
	lease("old-2", older.String())
	spec := job.Default()
	spec.Model, spec.Data.Name = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{8}}}}, "none"
	rec := job.NewRecord(spec, nil)
	_, err := admin.Submit(t.Context(), a, rec)
	if !errors.Is(err, admin.ErrVersion) || !strings.Contains(err.Error(), "upgrade server old-1, old-2") {
		t.Errorf("to older servers: %v", err)
	}
	lease("new", protocol.OwnVersions().String())
	placed, err := admin.Submit(t.Context(), a, rec)
	if err != nil || placed.Coordinator != "new" {
		t.Errorf("placed %+v, %v", placed, err)
	}
	spec.Name, spec.Servers = "larger", 4
	if _, err := admin.Submit(t.Context(), a, job.NewRecord(spec, nil)); !errors.Is(err, admin.ErrTooFewNodes) {
		t.Errorf("a job for four of three servers: %v", err)
	}
	older.Wire--
	lease("released", older.String())
	_, err = admin.Submit(t.Context(), a, job.NewRecord(spec, nil))
	if !errors.Is(err, admin.ErrVersion) || !strings.HasSuffix(err.Error(), "upgrade tributary on released") {
		t.Errorf("beside a server of another protocol: %v", err)
	}
}

// A server that says how much memory it has gets no job that takes more.
func TestSubmitToSmallServers(t *testing.T) {
	a := authority.NewMemory(nil)
	lease := func(name, memory string) {
		t.Helper()
		own := strings.TrimSuffix(protocol.OwnVersions().String(), "}")
		if _, err := a.Lease(t.Context(), "node."+name, []byte(own+memory+"}"), time.Minute); err != nil {
			t.Fatal(err)
		}
	}
	lease("small", `,"memory":1000000000`)
	spec := job.Default()
	spec.Model, spec.Data.Name = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{250e6}}}}, "none"
	rec := job.NewRecord(spec, nil)
	if _, err := admin.Submit(t.Context(), a, rec); !errors.Is(err, admin.ErrMemory) || !strings.Contains(err.Error(), "small has 1.0 GB") {
		t.Errorf("to a small server: %v", err)
	}
	lease("large", `,"memory":64000000000`)
	if placed, err := admin.Submit(t.Context(), a, rec); err != nil || placed.Coordinator != "large" {
		t.Errorf("placed %+v, %v", placed, err)
	}
}
