// Package place decides which node owns which shard: a pure function.
//
// Its API may change.
package place

import (
	"cmp"
	"slices"
	"sort"

	"tributary/internal/rng"
)

// Coordinator is the item of [Ranked] that stands for a job's coordinator; shards are numbered from 0.
const Coordinator = 1 << 32

// Node is a server that may take shards.
type Node struct {
	Name string
	Room int                  // for so many
	Has  func(shard int) bool // its part of the checkpoint; nil: none
}

func (n Node) has(shard int) bool { return n.Has != nil && n.Has(shard) }

// Shards is [Fit] for nodes that are all equal: none gets more than ⌈shards/nodes⌉.
func Shards(job string, shards int, nodes, prev []string) []string {
	var equal []Node
	for _, name := range slices.Compact(slices.Sorted(slices.Values(nodes))) {
		equal = append(equal, Node{Name: name, Room: shards})
	}
	return Fit(job, shards, equal, prev)
}

// Fit maps every shard of a job to one of nodes by rendezvous hashing with bounded load: the
// fullest node has as few as the room of all allows. prev is the placement so far (empty strings
// or nil for none). Within the bound a shard stays where it is, or else goes to a node that has its
// checkpoint. The result depends on the set of nodes, not on their order. It is nil when they
// have too little room.
//
// Thaler and Ravishankar, "A name-based mapping scheme for rendezvous", 1996;
// Mirrokni et al., "Consistent hashing with bounded loads", arXiv:1608.01350.
func Fit(job string, shards int, nodes []Node, prev []string) []string {
	bound := sort.Search(shards+1, func(bound int) bool { return room(nodes, bound) >= shards })
	if len(nodes) == 0 || bound > shards {
		return nil
	}
	free, out := map[string]int{}, make([]string, shards)
	for _, n := range nodes {
		free[n.Name] = min(n.Room, bound)
	}
	for _, fits := range []func(Node, int) bool{
		func(n Node, s int) bool { return s < len(prev) && prev[s] == n.Name },
		Node.has,
		func(Node, int) bool { return true },
	} {
		for s := range out {
			var names []string
			for _, n := range nodes {
				if out[s] == "" && free[n.Name] > 0 && fits(n, s) {
					names = append(names, n.Name)
				}
			}
			if len(names) > 0 {
				out[s] = Ranked(job, uint64(s), names)[0]
				free[out[s]]--
			}
		}
	}
	return out
}

// room is how many shards nodes take if none takes more than bound.
func room(nodes []Node, bound int) (n int) {
	for _, x := range nodes {
		n += min(x.Room, bound)
	}
	return n
}

// Choose returns at most so many nodes for a job: those that own shards, then those that have
// most of its checkpoint. If these have too little room, those that have most.
func Choose(job string, most, shards int, nodes []Node, prev []string) []Node {
	if len(nodes) <= most {
		return nodes
	}
	merit := map[string]int{}
	for _, n := range nodes {
		if slices.Contains(prev, n.Name) {
			merit[n.Name] = shards + 1
		}
		for s := range shards {
			if n.has(s) {
				merit[n.Name]++
			}
		}
	}
	nodes = slices.SortedFunc(slices.Values(nodes), func(a, b Node) int {
		return cmp.Or(cmp.Compare(merit[b.Name], merit[a.Name]), before(job, Coordinator, a.Name, b.Name))
	})
	if room(nodes[:most], shards) < shards {
		slices.SortStableFunc(nodes, func(a, b Node) int { return cmp.Compare(b.Room, a.Room) })
	}
	return nodes[:most]
}

// Ranked returns nodes in the order in which they would own item, best first.
func Ranked(job string, item uint64, nodes []string) []string {
	return slices.SortedFunc(slices.Values(nodes), func(a, b string) int { return before(job, item, a, b) })
}

func before(job string, item uint64, a, b string) int {
	score := func(n string) uint64 { return rng.New(item, "place").WithString(job).WithString(n).Uint64(0) }
	return cmp.Or(cmp.Compare(score(b), score(a)), cmp.Compare(a, b))
}
