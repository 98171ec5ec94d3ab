package ledger

import (
	"errors"
	"slices"
	"testing"
)

func begun(n, timeline uint64, nodes ...string) *Decision {
	return &Decision{N: n, Kind: Begin, Timeline: timeline, Epochs: make([]uint64, len(nodes)), Placement: Placement{}.Or(nodes)}
}

// A checkpoint has as many parts as its timeline had shards, also for a process that has only the record.
func TestParts(t *testing.T) {
	rec := Sum(State{}, []*Decision{begun(1, 1), begun(2, 2, "a", "b", "a"), begun(3, 3, "b", "b", "a"), begun(4, 4, "c"), {N: 5, Kind: Lead, Leader: "c"}})
	read, err := DecodeRecord(rec.Encode())
	if err != nil {
		t.Fatal(err)
	}
	s := read.Sum()
	for timeline, want := range []int{7, 7, 3, 3, 1} {
		if got := s.Parts(CheckpointID{Timeline: uint64(timeline)}, 7); got != want {
			t.Errorf("timeline %d: %d parts, want %d", timeline, got, want)
		}
	}
	if !slices.Equal(s.Nodes(), []string{"c"}) || s.Leader != "c" || s.LeadAt != 5 || len(s.Shardings) != 2 {
		t.Errorf("%+v", s)
	}
}

func TestBadOwners(t *testing.T) {
	for _, text := range []string{
		`{"n":1,"kind":"begin","epochs":[1],"servers":[{"node":"a"}],"owners":[1]}`,
		`{"n":1,"kind":"begin","epochs":[1],"servers":[{"node":"a"}],"owners":[0,0]}`,
		`{"n":1,"kind":"lead"}`,
		`{"record":1,"state":{"epochs":[1],"owners":[-1]}}`,
		`{"record":1,"state":{"shardings":[{"shards":99999999}]}}`,
	} {
		if _, _, err := decodeDecisions([]byte(text)); !errors.Is(err, ErrDecision) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// News that take a timeline back change nothing, and the decisions are asked for again.
func TestContradiction(t *testing.T) {
	for _, tail := range [][]byte{begun(6, 3, "a").Encode(), (&Record{State: State{N: 9, Timeline: 2}}).Encode()} {
		f := Follower{State: State{N: 5, Timeline: 3}}
		for range f.Read(tail) {
		}
		if f.N != 5 || f.Ask(0, 0) != 6 {
			t.Errorf("%s: %+v", tail, f)
		}
	}
}
