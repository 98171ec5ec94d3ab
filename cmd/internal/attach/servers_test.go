package attach

import (
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/internal/bubble"
	"tributary/job"
	"tributary/job/plan"
)

func TestNewJobWaitsForTheServersOfItsList(t *testing.T) {
	for _, secondComes := range []time.Duration{0, 5 * time.Second, time.Minute} {
		bubble.Test(t, func(t *testing.T) {
			auth := authority.NewMemory(nil)
			lease := func(name string) {
				if _, err := auth.Lease(t.Context(), admin.NodePrefix+name, []byte(plan.Own().String()), time.Hour); err != nil {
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
