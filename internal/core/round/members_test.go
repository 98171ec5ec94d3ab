package round

import (
	"testing"

	"tributary/internal/core/ledger"
)

// A new coordinator learns only from a decision that its predecessor has lost a site. The round still needs its quorum.
func TestReplayedLossKeepsQuorum(t *testing.T) {
	for _, hadArrived := range []bool{false, true} {
		led := &ledger.State{Timeline: 1, Clients: []string{"a", "b"}}
		led.Apply(&ledger.Decision{N: 1, Kind: ledger.Open, View: 1, Ranks: []ledger.Member{{Worker: "a"}, {Worker: "b"}},
			Round: &ledger.Round{Clients: []int{0, 1}}})
		m := NewMembers(StragglerPolicy{Quorum: 2}, Cohorts{Clients: 2, Places: 2}, 2, led, nil, 0)
		if hadArrived {
			m.Arrive(1, 0)
		}
		loss := &ledger.Decision{N: 2, Kind: ledger.View, View: 2, Ranks: []ledger.Member{{Worker: "a"}, {}}, Out: []bool{false, true}}
		was := *led
		led.Apply(loss)
		m.Decided(loss, &was, 0)
		m.Arrive(0, 0)
		if verdict := m.Due(0); verdict != Fails {
			t.Errorf("the lost update had arrived: %v; one of two updates gives the verdict %d, want a failure", hadArrived, verdict)
		}
	}
}
