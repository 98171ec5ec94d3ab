package admin_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
	"tributary/layout"
)

// The size of a built-in model decides whether a server of release 0.5.0 can run the job.
func TestLargeStatesNeedANewServer(t *testing.T) {
	a := authority.NewMemory(nil)
	if _, err := a.Lease(t.Context(), "node.ps-1", []byte(strings.TrimSuffix(plan.Own().String(), "}")+`,"format":9}`), time.Hour); err != nil {
		t.Fatal(err)
	}
	submit := func(params int) error {
		s, err := jobfile.Parse([]byte("{optimizer: {rule: scaffold}, federated: {clients: 2}}"))
		if err == nil {
			_, err = admin.Submit(t.Context(), a, job.NewRecord(s, []layout.Tensor{{Name: "w", Shape: []int{params}}}))
		}
		return err
	}
	if err := submit(262145); !errors.Is(err, admin.ErrVersion) || !strings.Contains(err.Error(), "the program on ps-1 lacks: upgrade it") {
		t.Errorf("large states: got %v", err)
	}
	if err := submit(262144); err != nil {
		t.Errorf("small states: got %v", err)
	}
}
