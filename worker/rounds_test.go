package worker

import (
	"maps"
	"slices"
	"testing"

	"tributary/internal/client"
	"tributary/internal/core/protocol"
	"tributary/job/plan"
)

// A worker keeps the states of the clients whom it serves, not of all whom it ever served:
// there may be a million. Where ranks are clients for good it keeps those of all.
func TestForget(t *testing.T) {
	for clients, want := range map[int][]int{10: {3, 7}, 0: {1, 3, 7}} {
		r := federatedWorkload{plan: &plan.Worker{Terms: protocol.Terms{Clients: clients}}, states: map[int][]float32{7: nil, 3: nil, 1: nil}}
		r.forget(&client.Work{Clients: []int{3, 5, 7}})
		if got := slices.Sorted(maps.Keys(r.states)); !slices.Equal(got, want) {
			t.Errorf("of %d clients: keeps %v, want %v", clients, got, want)
		}
	}
}
