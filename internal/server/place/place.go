// Package place assigns a job's shards to nodes. Its functions are pure and deterministic.
package place

import (
	"cmp"
	"slices"
	"sort"

	"tributary/internal/base/rng"
)

// Coordinator is the item that represents a job's coordinator in [Ranked]. Shards use their numbers as items.
const Coordinator = 1 << 32

// Node is a server that may take shards.
type Node struct {
	Name string
	Room int                  // number of shards that fit on the node
	Has  func(shard int) bool // reports whether the node holds the shard's checkpoint file; nil: it holds none
}

func (n Node) has(shard int) bool { return n.Has != nil && n.Has(shard) }

// Shards returns the node name for each shard, like [Fit] for nodes of equal capacity. No node gets more than
// ⌈shards/nodes⌉.
func Shards(job string, shards int, nodes, prev []string) []string {
	var equal []Node
	for _, name := range slices.Compact(slices.Sorted(slices.Values(nodes))) {
		equal = append(equal, Node{Name: name, Room: shards})
	}
	return Fit(job, shards, equal, prev)
}

// Fit returns the node name for each shard of a job, by rendezvous hashing with bounded load: the fullest node gets as
// few shards as the nodes' capacities allow. prev is the previous placement (empty strings or nil for none). Within the
// bound, a shard stays on its previous node, or else prefers a node that holds its checkpoint. The result does not
// depend on the order of nodes. It is nil if the nodes have too little capacity.
//
// Thaler and Ravishankar, "A name-based mapping scheme for rendezvous", 1996; Mirrokni et al., "Consistent hashing with
// bounded loads", arXiv:1608.01350.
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

// room returns the total number of shards that fit on nodes if no node takes more than bound.
func room(nodes []Node, bound int) (n int) {
	for _, x := range nodes {
		n += min(x.Room, bound)
	}
	return n
}

// Choose selects up to most nodes for a job. It prefers nodes that own shards in prev, and then those that hold the
// most checkpoint files. If the selected nodes cannot hold all shards, it selects the nodes with the largest capacity
// instead.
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

// Ranked returns nodes sorted by their rendezvous hash for item, a shard number or [Coordinator], with the preferred
// owner first.
func Ranked(job string, item uint64, nodes []string) []string {
	return slices.SortedFunc(slices.Values(nodes), func(a, b string) int { return before(job, item, a, b) })
}

func before(job string, item uint64, a, b string) int {
	key := rng.New(item, "place").WithString(job)
	return cmp.Or(cmp.Compare(key.WithString(b).Uint64(0), key.WithString(a).Uint64(0)), cmp.Compare(a, b))
}

// Precedes reports whether node a comes before node b in the order of [Ranked].
func Precedes(job string, item uint64, a, b string) bool { return before(job, item, a, b) < 0 }
