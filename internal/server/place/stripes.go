package place

import (
	"cmp"
	"slices"
)

// Stripes returns the node name for each shard, given the shards' sizes. It places the shards in rows, in each of which
// a node gets one: gradients become ready in the order of the shards, so neighbours on one node would queue on its link.
// The nodes' totals differ by no more than the largest shard, and if all rows are full, by no more than two shards do.
// Within these rules, a shard avoids its neighbour's node, and prefers its node in prev and then one with its checkpoint.
//
// The result does not depend on the order of nodes. It is that of [Fit] if a node lacks the room for an equal share.
func Stripes(job string, sizes []int, nodes []Node, prev []string) []string {
	rows := ceilDiv(len(sizes), max(1, len(nodes)))
	if len(nodes) == 0 || room(nodes, rows) < rows*len(nodes) {
		return Fit(job, len(sizes), nodes, prev)
	}
	nodes = slices.SortedFunc(slices.Values(nodes), func(a, b Node) int { return before(job, 0, a.Name, b.Name) })
	d := dealer{sizes: sizes, prev: prev, load: map[string]int{}, owners: make([]string, len(sizes))}
	for row := rows - 1; row >= 0; row-- { // The last row is the most uneven one, and the others make up for it.
		d.deal(row*len(nodes), slices.Clone(nodes))
	}
	return d.owners
}

// Refit returns the placement that follows prev. If nodes are only lost, it moves no more than their shards, as [Fit]
// does, so that the job recovers soon. If other shards move anyway, as in a rebalance, it restores the [Stripes].
func Refit(job string, sizes []int, nodes []Node, prev []string) []string {
	owners := Fit(job, len(sizes), nodes, prev)
	if len(sizes) <= len(nodes) { // No node needs two shards.
		return owners
	}
	if len(prev) != len(sizes) {
		return Stripes(job, sizes, nodes, prev)
	}
	for k, owner := range owners {
		if owner != prev[k] && slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == prev[k] }) {
			return Stripes(job, sizes, nodes, prev)
		}
	}
	return owners
}

// dealer holds the state of [Stripes]. Shards beyond the last one fill up the last row, and are empty.
type dealer struct {
	sizes  []int
	prev   []string
	load   map[string]int
	owners []string
}

// deal gives each of the nodes one of the shards from first on. It reorders nodes.
func (d *dealer) deal(first int, nodes []Node) {
	shards := make([]int, len(nodes))
	for i := range shards {
		shards[i] = first + i
	}
	slices.SortStableFunc(shards, func(a, b int) int { return cmp.Compare(d.size(b), d.size(a)) })
	slices.SortStableFunc(nodes, func(a, b Node) int { return cmp.Compare(d.load[a.Name], d.load[b.Name]) })
	for d.improve(shards, nodes) {
	}
	for i, k := range shards {
		if k < len(d.owners) {
			d.owners[k] = nodes[i].Name
			d.load[nodes[i].Name] += d.sizes[k]
		}
	}
}

// improve swaps the nodes of two shards wherever that lowers the cost and keeps the balance. It reports whether it did.
func (d *dealer) improve(shards []int, nodes []Node) (swapped bool) {
	for i, a := range shards {
		for j, b := range shards[:i] {
			x, y := nodes[i], nodes[j]
			balanced := d.size(a) == d.size(b) || d.load[x.Name] == d.load[y.Name]
			if balanced && d.cost(a, y)+d.cost(b, x) < d.cost(a, x)+d.cost(b, y) {
				nodes[i], nodes[j] = y, x
				swapped = true
			}
		}
	}
	return swapped
}

func (d *dealer) size(shard int) int {
	if shard >= len(d.sizes) {
		return 0
	}
	return d.sizes[shard]
}

// cost rates node n as the owner of a shard.
func (d *dealer) cost(shard int, n Node) int {
	const stays, loads, copies, besideNeighbour = 0, 1, 2, 5
	switch {
	case shard >= len(d.owners):
		return stays
	case shard+1 < len(d.owners) && d.owners[shard+1] == n.Name:
		return besideNeighbour
	case shard < len(d.prev) && d.prev[shard] == n.Name:
		return stays
	case n.has(shard):
		return loads
	}
	return copies
}
