package admin_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/core/protocol"
	"tributary/job"
	"tributary/job/plan"
	"tributary/layout"
)

// A job gets backups, at submission or by an amendment, only if two servers have the memory.
func TestBackupsAreRefused(t *testing.T) {
	spec := job.Default()
	spec.Model, spec.Data.Name = job.Model{Kind: "tensors", Tensors: []layout.Tensor{{Name: "w", Shape: []int{50e6}}}}, "none"
	with := *spec
	with.Replicas = 2
	pipe, err := plan.Compile(job.NewRecord(&with, nil))
	if err != nil {
		t.Fatal(err)
	}
	need, _ := pipe.Processes()
	current := func(memory int64) string { return fmt.Sprintf(`,"memory":%d`, memory) }
	for _, c := range []struct {
		leases []string
		err    error
		text   string
	}{
		{[]string{current(0)}, admin.ErrTooFewNodes, "with `replicas: 2` it wants 2, 1 are alive (ps-1)"},
		{[]string{current(need), current(need - 1)}, admin.ErrMemory, "with its backups the job takes about " + plan.Rounded(need) + " on a server, and ps-2 has"},
		{[]string{current(need), current(need)}, nil, "<nil>"},
	} {
		for _, how := range []string{"submit", "amend", "restart"} {
			a := authority.NewMemory(nil)
			for i, fields := range c.leases {
				if _, err := a.Lease(t.Context(), fmt.Sprint("node.ps-", i+1), []byte(strings.TrimSuffix(protocol.OwnVersions().String(), "}")+fields+"}"), time.Minute); err != nil {
					t.Fatal(err)
				}
			}
			if how == "submit" {
				_, err = admin.Submit(t.Context(), a, job.NewRecord(&with, nil))
			} else if _, err = admin.Submit(t.Context(), a, job.NewRecord(spec, nil)); err == nil && how == "amend" {
				_, _, err = admin.Amend(t.Context(), a, job.NewRecord(&with, nil))
			} else if err == nil && c.err != nil { // Only a job that has ended can really be restarted.
				err = admin.Restart(t.Context(), a, job.NewRecord(&with, nil))
			}
			if !errors.Is(err, c.err) || !strings.Contains(fmt.Sprint(err), c.text) {
				t.Errorf("%s: got %v, want %s", how, err, c.text)
			}
		}
	}
	with.Servers = 1
	if _, err := plan.Compile(job.NewRecord(&with, nil)); err == nil || !strings.Contains(err.Error(), "2 replicas need 2 servers") {
		t.Errorf("with servers: 1: %v", err)
	}
}
