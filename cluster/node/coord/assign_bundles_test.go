package coord

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"tributary/ledger"
	"tributary/protocol"
)

// lettered returns a member for each letter of names.
func lettered(names string) (members []ledger.Member) {
	for _, name := range names {
		members = append(members, ledger.Member{Worker: string(name), Incarnation: 1})
	}
	return members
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
		got := assignBundles(lettered(c.prev), lettered(c.alive), c.policy, 3)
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
			if ranks = assignBundles(ranks, alive, protocol.Reassign, size); len(alive) == 0 {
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
			if again := assignBundles(ranks, alive, protocol.Reassign, size); !slices.Equal(again, ranks) {
				t.Fatalf("ranks move without a reason from %v to %v", ranks, again)
			}
		}
	})
}
