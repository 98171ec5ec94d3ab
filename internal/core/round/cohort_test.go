package round

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"tributary/internal/base/rng"
)

// A cohort is ascending, has the size asked for, and in the long run everybody
// is drawn equally often.
func TestCohort(t *testing.T) {
	const clients, rounds = 50, 2000
	drawn := make([]int, clients)
	for round := range uint64(rounds) {
		c := Cohort(1, round, 0, clients, 10, nil)
		if len(c) != 10 || !slices.IsSorted(c) || len(slices.Compact(slices.Clone(c))) != 10 {
			t.Fatalf("round %d: %v", round, c)
		}
		for _, i := range c {
			drawn[i]++
		}
	}
	if lo, hi := slices.Min(drawn), slices.Max(drawn); lo < 320 || hi > 480 { // 400 ± 4.5 deviations
		t.Errorf("drawn %d to %d times, want about 400", lo, hi)
	}
	if got := Cohort(1, 1, 0, 3, 3, nil); !slices.Equal(got, []int{0, 1, 2}) {
		t.Errorf("all of 3 clients: %v", got)
	}
}

// A cohort is those with the lowest draws of all who are not busy.
func TestCohortIsTheLowest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		seed, clients := rapid.Uint64().Draw(t, "seed"), rapid.IntRange(1, 500).Draw(t, "clients")
		busy := map[int]bool{}
		for i := range clients {
			if i%7 == 3 {
				busy[i] = true
			}
		}
		n := rapid.IntRange(0, clients-len(busy)).Draw(t, "n")
		var free []int
		for i := range clients {
			if !busy[i] {
				free = append(free, i)
			}
		}
		key := rng.New(seed, "cohort").With(5)
		slices.SortFunc(free, func(a, b int) int { return cmp.Compare(key.Uint64(uint64(a)), key.Uint64(uint64(b))) })
		want := slices.Sorted(slices.Values(free[:n]))
		if got := Cohort(seed, 5, 0, clients, n, busy); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	})
}
