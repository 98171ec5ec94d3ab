package coord

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
)

// lettered returns a member for each letter of names.
func lettered(names string) (members []ledger.Member) {
	for _, name := range names {
		members = append(members, ledger.Member{Worker: string(name), Incarnation: 1})
	}
	return members
}

// each stands for workers that all have the given number of processes.
func each(processes int) func(string) int { return func(string) int { return processes } }

func TestBundleIsDividedOnlyToSaveTime(t *testing.T) {
	for _, c := range []struct {
		size, processes int
		loads           []int
	}{
		{8, 8, []int{8, 8, 16}},   // Two batches for a process, as with 11 ranks.
		{8, 4, []int{10, 11, 11}}, // Three batches instead of four.
		{24, 8, []int{32, 32, 32}},
		{2, 2, []int{2, 2, 4}},
	} {
		all, left := lettered("abcd"), lettered("acd")
		calm := assignBundles(make([]ledger.Member, 4*c.size), all, protocol.Reassign, c.size, 1, each(c.processes))
		ranks := assignBundles(calm, left, protocol.Reassign, c.size, 1, each(c.processes))
		load := map[ledger.Member]int{}
		for r, m := range ranks {
			if load[m]++; calm[r].Worker != "b" && m != calm[r] {
				t.Errorf("%+v: rank %d has left its live worker", c, r)
			}
		}
		if got := slices.Sorted(maps.Values(load)); !slices.Equal(got, c.loads) {
			t.Errorf("%+v: the workers have %v ranks", c, got)
		}
		if back := assignBundles(ranks, all, protocol.Reassign, c.size, 1, each(c.processes)); !slices.Equal(back, calm) {
			t.Errorf("%+v: after the return, the ranks are %v", c, back)
		}
	}
}

// The coordinator learns the number of processes from the heartbeats.
func TestLostBundleOfSharedWorkersStaysWhole(t *testing.T) {
	o := running(t, func(c *Config) { c.Ranks, c.Bundle = 6, 2 })
	if got := names(o.c.led.Ranks); got != "a1 a1 b2 b2 a1 b2" {
		t.Fatalf("workers with one process have the ranks %q", got)
	}
	for _, w := range o.c.workers.order {
		two := wire.FormatProcesses([]wire.Process{{Index: 0, Name: "p"}, {Index: 1, Name: "q"}})
		o.hear(wire.Header{Kind: wire.Beat, Worker: w.name, Incarnation: w.inc, Seq: w.nonce, Processes: two}, nil)
	}
	if got := names(o.c.led.Ranks); got != "a1 a1 b2 b2 a1 a1" {
		t.Errorf("workers with two processes have the ranks %q", got)
	}
}

func TestAssignBundles(t *testing.T) {
	for _, c := range []struct {
		what, prev, alive, want string
		policy                  protocol.OnLoss
	}{
		{"a lost bundle is divided", "aaabbbcccddd", "acd", "aaaacdcccddd", protocol.Reassign},
		{"it is reunited", "aaaacdcccddd", "abcd", "aaabbbcccddd", protocol.Reassign},
		{"two lost bundles stay whole", "aaaacdcccddd", "ac", "aaaaaacccccc", protocol.Reassign},
		{"a spare divides nothing", "aaabbb", "abc", "aaabbb", protocol.Reassign},
		{"a spare takes a lost bundle", "aaabbb", "bc", "cccbbb", protocol.Reassign},
		{"the job waits", "aaabbb", "bc", "aaabbb", protocol.Wait},
	} {
		got := assignBundles(lettered(c.prev), lettered(c.alive), c.policy, 3, 1, each(1))
		if !slices.Equal(got, lettered(c.want)) {
			t.Errorf("%s: got %v, want %s", c.what, got, c.want)
		}
	}
}

func TestAssignBundlesProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		size, bundles := rapid.IntRange(2, 5).Draw(t, "size"), rapid.IntRange(1, 9).Draw(t, "bundles")
		ranks := make([]ledger.Member, size*bundles)
		for range 6 {
			alive := drawAlive(t, "alive")
			if ranks = assignBundles(ranks, alive, protocol.Reassign, size, 1, each(1)); len(alive) == 0 {
				continue
			}
			if slices.ContainsFunc(ranks, func(m ledger.Member) bool { return !slices.Contains(alive, m) }) {
				t.Fatalf("a rank has no live worker: %v", ranks)
			}
			if _, most := loads(ranks, alive); most > max(size, (len(ranks)+len(alive)-1)/len(alive)) {
				t.Fatalf("a worker has more than its share: %v", ranks)
			}
			divided := 0
			for bundle := range slices.Chunk(slices.Clone(ranks), size) {
				divided += min(1, len(slices.Compact(bundle))-1)
			}
			if divided > bundles%len(alive) {
				t.Fatalf("%d bundles are divided among %d workers: %v", divided, len(alive), ranks)
			}
			if again := assignBundles(ranks, alive, protocol.Reassign, size, 1, each(1)); !slices.Equal(again, ranks) {
				t.Fatalf("ranks move without a reason from %v to %v", ranks, again)
			}
		}
	})
}

func TestSurvivorsGetWholeParts(t *testing.T) {
	all := lettered("abcd")
	calm := assignBundles(make([]ledger.Member, 96), all, protocol.Reassign, 24, 3, each(8))
	ranks := assignBundles(calm, lettered("acd"), protocol.Reassign, 24, 3, each(8))
	if want := lettered("aaaaaaaaccccccccdddddddd"); !slices.Equal(ranks, slices.Concat(calm[:24], want, calm[48:])) {
		t.Errorf("the lost bundle has gone to %v", ranks[24:48])
	}
	if back := assignBundles(ranks, all, protocol.Reassign, 24, 3, each(8)); !slices.Equal(back, calm) {
		t.Errorf("after the return, the ranks are %v", back)
	}
}
