package faults

import (
	"testing"

	"tributary/internal/core/round"
)

// Half of the jobs that can have followers have some, and these report versions in all commit modes.
func TestFollowers(t *testing.T) {
	eligible, with, checked := 0, 0, map[round.Closing]bool{}
	for seed := uint64(1); seed <= 400; seed++ {
		p := NewPlan(seed)
		s := p.record().Spec
		if s.Publish = true; s.Validate() != nil {
			continue
		}
		if eligible++; p.Followers.Count == 0 {
			continue
		}
		if with++; !checked[p.Closing] {
			r := run(p, nil)
			if checked[p.Closing] = r.Counts.Followed > 0; !r.OK {
				t.Errorf("seed %d: %s", seed, r.Fault)
			}
		}
	}
	if with < eligible*4/10 || with > eligible*6/10 || len(checked) != 4 {
		t.Errorf("%d of %d jobs have followers, in the modes %v", with, eligible, checked)
	}
}
