package client

import (
	"slices"
	"testing"

	"tributary/comm/wire"
)

// A shard that learns the rank assignment between two queries refuses the first and answers the second.
func TestRanksOfAStepComeTogether(t *testing.T) {
	x := newScript(t, nil).member(0, 1)
	x.out = slices.DeleteFunc(x.out, func(o Out) bool { return o.H.Kind == wire.Where && o.H.Rank == 0 && o.Shard == 0 })
	x.here(0)
	x.give(0, all()...)
	if w, ok := x.s.Take(x.now); ok {
		t.Fatalf("got work for ranks %v before the step of rank 0 was known", w.Ranks)
	}
	x.tick(retry)
	x.here(0)
	if w := x.take(); !slices.Equal(w.Ranks, []int{0, 1}) {
		t.Errorf("got work for ranks %v, want both", w.Ranks)
	}
}

func TestServedCountsRanksThatWerePushed(t *testing.T) {
	x := newScript(t, nil).member(0, 1)
	x.here(0)
	x.give(0, all()...)
	x.take()
	x.push(0, 0)
	if w := x.take(); !slices.Equal(w.Ranks, []int{1}) || w.Served != 2 {
		t.Errorf("got work for the ranks %v of %d, want rank 1 of 2", w.Ranks, w.Served)
	}
}
