package node_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm/broker"
	"tributary/job"
	"tributary/job/plan"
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
	older := plan.Own()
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
	lease("new", plan.Own().String())
	placed, err := admin.Submit(t.Context(), a, rec)
	if err != nil || placed.Coordinator != "new" {
		t.Errorf("placed %+v, %v", placed, err)
	}
	spec.Name, spec.Servers = "larger", 4
	if _, err := admin.Submit(t.Context(), a, job.NewRecord(spec, nil)); !errors.Is(err, admin.ErrTooFewNodes) {
		t.Errorf("a job for four of three servers: %v", err)
	}
}

// A server that says how much memory it has gets no job that takes more.
func TestSubmitToSmallServers(t *testing.T) {
	a := authority.NewMemory(nil)
	lease := func(name, memory string) {
		t.Helper()
		own := strings.TrimSuffix(plan.Own().String(), "}")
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

// The first release tells no versions either, and is known by what it cannot be asked.
func TestFirstRelease(t *testing.T) {
	b, err := broker.Start(broker.Options{})
	if err != nil {
		t.Fatal(err)
	}
	nc, err := nats.Connect(b.URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close(); noError(t, b.Close()) })
	answer := func(m *nats.Msg) { noError(t, m.Respond([]byte("{}"))) }
	a := authority.NewMemory(nil)
	for _, x := range []struct {
		node    string
		answers []string
		tooOld  bool
	}{{"b13a6a2", []string{"health", "history"}, false}, {"84be7ef", []string{"health"}, true}} {
		for _, what := range x.answers {
			if _, err := nc.Subscribe("tb.ctl."+x.node+"."+what, answer); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := a.Lease(t.Context(), "node."+x.node, []byte("{}"), time.Minute); err != nil {
			t.Fatal(err)
		}
		err := admin.CheckFirst(t.Context(), nc, a, job.Default())
		if errors.Is(err, admin.ErrVersion) != x.tooOld || x.tooOld && !strings.Contains(err.Error(), "upgrade server 84be7ef") {
			t.Errorf("beside a server of %s: %v", x.node, err)
		}
	}
}
