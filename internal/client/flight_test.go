package client

import (
	"maps"
	"slices"
)

// checkIndexes fails if what a session remembers about its ranks and contributions differs from what a pass over them finds.
func checkIndexes(t interface{ Fatalf(string, ...any) }, s *Session) {
	idle := map[uint64]int{}
	for _, r := range s.ranks.served {
		if r.known && !r.issued {
			idle[r.next]++
		}
		if !r.known && s.ranks.nextQuery > r.asked+r.wait {
			t.Fatalf("the query for rank %d is due at %v, and the next one at %v", r.rank, r.asked+r.wait, s.ranks.nextQuery)
		}
	}
	var want []idleStep
	for _, step := range slices.Sorted(maps.Keys(idle)) {
		want = append(want, idleStep{step, idle[step]})
	}
	if !slices.Equal(s.ranks.idle.steps, want) {
		t.Fatalf("idle ranks: counted %v, want %v", s.ranks.idle.steps, want)
	}
	f, byRank := &s.pushes.flight, map[int][]*contribution{}
	for i, c := range f.all {
		byRank[c.Rank] = append(byRank[c.Rank], c)
		if i < f.sentBefore && slices.Contains(c.state, unsent) || (c.late || c.left == 0) && !f.hasEnded {
			t.Fatalf("rank %d, step %d is overlooked: chunks %v, late %v", c.Rank, c.Step, c.state, c.late)
		}
	}
	for rank := range f.byRank {
		if !slices.Equal(f.of(rank), byRank[rank]) {
			t.Fatalf("rank %d has %d contributions in flight, and its index %d", rank, len(byRank[rank]), len(f.of(rank)))
		}
	}
}
