package ledger

import (
	"slices"
	"strings"
	"testing"
)

func TestHandover(t *testing.T) {
	s := replicated()
	home := s.Placement
	s.Apply(failoverOf(&s, "a"))
	if d := s.HandoverTo(s.Placement, 7); d != nil {
		t.Errorf("a handover that changes nothing: %+v", d)
	}
	if s.Check(s.HandoverTo(PlaceWithBackups(servers("a", "b", "c"), servers("c", "c", "a")), 7)) == nil {
		t.Error("shard 0 may lose its only replica")
	}
	d := s.HandoverTo(home, 7)
	if d.Epochs[1] = d.N; s.Check(d) == nil {
		t.Error("an unchanged pair may get a new epoch")
	}

	s.Apply(s.HandoverTo(home, 7))
	encoded := string((&Record{State: s}).Encode())
	rec, err := DecodeRecord([]byte(encoded))
	if err != nil {
		t.Fatal(encoded, err)
	}
	if h := rec.LastHandover; !slices.Equal(h.Shards, []int{0, 2}) || h.From.Has("a") || !rec.Home.Has("a") || rec.LastFailover.Node != "a" {
		t.Errorf("the record is %s", encoded)
	}
	if _, err := DecodeRecord([]byte(strings.Replace(encoded, `"shards":[0,2]`, `"shards":[0,3]`, 1))); err == nil {
		t.Error("a handover may name a shard that does not exist")
	}
}
