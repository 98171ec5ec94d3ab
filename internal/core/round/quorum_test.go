package round

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"tributary/internal/core/ledger"
)

// Stories of one round with four clients: who arrives when, and what becomes of it.
func TestQuorum(t *testing.T) {
	const s = time.Second
	type event struct {
		at    time.Duration
		rank  int
		quits bool
	}
	come := func(rank int, at time.Duration) event { return event{at: at, rank: rank} }
	for _, c := range []struct {
		name   string
		p      StragglerPolicy
		events []event
		want   Verdict
		at     time.Duration
		counts []int
	}{
		{"all come", StragglerPolicy{}, []event{come(2, 1*s), come(0, 2*s), come(1, 3*s), come(3, 4*s)}, Closes, 4 * s, []int{0, 1, 2, 3}},
		{"one never comes", StragglerPolicy{}, []event{come(2, 1*s), come(0, 2*s), come(1, 3*s)}, Waits, 0, nil},
		{"one is lost", StragglerPolicy{}, []event{come(2, 1*s), {2 * s, 0, true}}, Fails, 2 * s, nil},
		{"enough, of more that were asked", StragglerPolicy{Enough: 2}, []event{come(2, 1*s), come(0, 2*s), come(1, 3*s)}, Closes, 2 * s, []int{0, 2}},
		{"a quorum, and time for others", StragglerPolicy{Quorum: 2, Grace: 5 * s}, []event{come(2, 1*s), come(0, 2*s), come(1, 3*s), come(3, 9*s)},
			Closes, 7 * s, []int{0, 1, 2}},
		{"a quorum, and no others to wait for", StragglerPolicy{Quorum: 2}, []event{come(2, 1*s), come(0, 2*s), {3 * s, 1, true}, {4 * s, 3, true}},
			Closes, 4 * s, []int{0, 2}},
		{"time is up", StragglerPolicy{Quorum: 2, Deadline: 10 * s}, []event{come(2, 1*s), come(0, 2*s), come(1, 3*s)}, Closes, 10 * s, []int{0, 1, 2}},
		{"time is up, too few are here", StragglerPolicy{Quorum: 2, Deadline: 10 * s}, []event{come(2, 1*s), come(0, 11*s)}, Fails, 10 * s, nil},
		{"too few can come", StragglerPolicy{Quorum: 3, Deadline: 10 * s}, []event{{1 * s, 0, true}, {2 * s, 1, true}}, Fails, 2 * s, nil},
	} {
		g := NewQuorum(c.p, 5)
		g.Begin(&ledger.Round{Clients: []int{10, 11, 12, 13}, Limit: c.p.Deadline.Milliseconds()}, 0)
		got, at := Waits, time.Duration(0)
		until := func(end time.Duration) {
			if next, ok := g.At(); got == Waits && ok && next <= end {
				if g.Due(next-1) != Waits {
					t.Errorf("%s: the verdict falls before %v", c.name, next)
				}
				got, at = g.Due(next), next
			}
		}
		for _, e := range c.events {
			if until(e.at); got != Waits {
				break
			}
			if e.quits {
				g.Lose(e.rank)
			} else {
				g.Arrive(e.rank, e.at)
				g.Arrive(e.rank, e.at) // told twice
			}
			if got = g.Due(e.at); got != Waits {
				at = e.at
			}
		}
		until(time.Hour)
		var counts []int
		for r := range 5 {
			if got == Closes && g.Counts(r) {
				counts = append(counts, r)
			}
		}
		if got != c.want || at != c.at || !slices.Equal(counts, c.counts) {
			t.Errorf("%s: verdict %d at %v with %v, want %d at %v with %v", c.name, got, at, counts, c.want, c.at, c.counts)
		}
	}
}

// What is computed again by somebody else does not count meanwhile, and leaves the order
// of the others as it was.
func TestQuorumForgets(t *testing.T) {
	g := NewQuorum(StragglerPolicy{Enough: 2, Quorum: 2}, 3)
	g.Begin(&ledger.Round{Clients: []int{0, 1, 2}}, 0)
	g.Arrive(1, 1)
	g.Ask(1, 1)
	g.Arrive(2, 2)
	if g.Due(2) != Waits {
		t.Fatal("closes with one")
	}
	g.Arrive(0, 3)
	g.Arrive(1, 4)
	if g.Due(4) != Closes || !g.Counts(2) || !g.Counts(0) || g.Counts(1) {
		t.Error("want the first two that arrived and were not computed again")
	}
}

// Who is late stays in his place, is asked nothing else, counts in a later round, and not
// when too many have passed.
func TestLate(t *testing.T) {
	c := Cohorts{Seed: 1, Clients: 9, Places: 3}
	g := NewQuorum(StragglerPolicy{Enough: 1, Late: true, MaxLag: 2}, 3)
	first := c.Opening(g, nil, 0, 0)
	g.Begin(first, 0)
	g.Arrive(1, 5)
	if first.Asked != nil || g.Due(5) != Closes || g.Limit() != 0 {
		t.Fatalf("first round %+v", first)
	}
	second := c.Opening(g, first, 1, 0)
	g.Begin(second, 6)
	if second.Clients[0] != first.Clients[0] || second.Clients[2] != first.Clients[2] || !slices.Equal(second.Asked, []uint64{0, 1, 0}) {
		t.Fatalf("after %+v comes %+v", first, second)
	}
	g.Arrive(2, 7)
	g.Arrive(0, 7) // here, but one is enough
	third := c.Opening(g, second, 2, 0)
	g.Begin(third, 8)
	if g.Due(8) != Closes || !g.Counts(0) || third.Clients[0] != first.Clients[0] {
		t.Fatalf("who was here when the round before closed is not counted at once: %+v", third)
	}
	if fourth := c.Opening(g, third, 3, 0); fourth.Clients[1] != second.Clients[1] || fourth.Asked[1] != 1 {
		t.Errorf("asked two rounds ago: %+v", fourth)
	}
	if late := c.Opening(g, third, 4, 0); late.Clients[1] == second.Clients[1] && late.Lags(1) {
		t.Errorf("asked three rounds ago, and still there: %+v", late)
	}
}

// An opening asks as many different clients as there are places, whatever happened before,
// and each of its places has one.
func TestOpenings(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := Cohorts{Seed: rapid.Uint64().Draw(t, "seed"), Places: rapid.IntRange(1, 6).Draw(t, "places")}
		c.Clients = c.Places + rapid.IntRange(0, 5).Draw(t, "more clients")
		g := NewQuorum(StragglerPolicy{Enough: rapid.IntRange(0, c.Places).Draw(t, "enough"), Late: rapid.Bool().Draw(t, "late"), MaxLag: 3}, c.Places)
		var last *ledger.Round
		step, try := uint64(0), uint64(0)
		for now := time.Duration(0); now < 20; now++ {
			r := c.Opening(g, last, step, try)
			seen := map[int]bool{}
			for rank, client := range r.Clients {
				if client < 0 || client >= c.Clients || seen[client] {
					t.Fatalf("%+v asks client %d twice, or there is none", r, client)
				}
				if seen[client] = true; r.Lags(rank) && client != last.Clients[rank] {
					t.Fatalf("%+v: who lags has another place in %+v", r, last)
				}
			}
			g.Begin(r, now)
			for rank := range c.Places {
				switch rapid.IntRange(0, 2).Draw(t, "fate") {
				case 0:
					g.Arrive(rank, now)
				case 1:
					g.Lose(rank)
				}
			}
			if last, try = r, try+1; g.Due(now) == Closes {
				step, try = step+1, 0
			}
		}
	})
}

// The deadline follows what contributions take.
func TestLimit(t *testing.T) {
	g := NewQuorum(StragglerPolicy{Quorum: 1, Deadline: time.Minute, Spread: 3}, 5)
	r := &ledger.Round{Clients: []int{0, 1, 2, 3, 4}}
	g.Begin(r, 0)
	if g.Limit() != time.Minute {
		t.Errorf("%v before anybody came", g.Limit())
	}
	for rank, s := range []time.Duration{10, 11, 12, 13, 50} {
		g.Arrive(rank, s*time.Second)
	}
	if want := 15 * time.Second; g.Limit() != want { // median 12, deviations 0 1 1 2 38
		t.Errorf("%v, want %v", g.Limit(), want)
	}
}
