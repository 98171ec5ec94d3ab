package place

import (
	"cmp"
	"slices"
)

// Backups returns the node name for the backup of each shard, given the nodes of the primaries. A backup counts against
// a node's room like a primary. The backups of each node's primaries are spread over the other nodes, so that all of
// them share the load when it fails. Within that bound, a backup prefers a node that holds the shard's checkpoint file.
// As many shards get a backup as the nodes have room for, and the others get "". The result does not depend on the
// order of nodes.
func Backups(job string, owners []string, nodes []Node) []string {
	return placeBackups(job, owners, nodes, make([]string, len(owners)))
}

// StripedBackups is like [Backups], but gives each node one backup of every row of [Stripes], wherever the checkpoint
// files are. It serves jobs whose first shards send more to their backups than the others, because they keep the ranks'
// large states.
func StripedBackups(job string, owners []string, nodes []Node) []string {
	var ring []string
	for _, n := range nodes {
		ring = append(ring, n.Name)
	}
	ring = Ranked(job, 0, ring)
	preferred, row := make([]string, len(owners)), map[string]int{}
	for k, owner := range owners {
		distance := 1 + row[owner]%max(1, len(ring)-1)
		row[owner]++
		if at := slices.Index(ring, owner); at >= 0 {
			preferred[k] = ring[(at+distance)%len(ring)]
		}
	}
	return placeBackups(job, owners, nodes, preferred)
}

// placeBackups puts each backup on its preferred node, if it has one and the spread stays even, and then the others.
func placeBackups(job string, owners []string, nodes []Node, preferred []string) []string {
	type pair struct{ owner, backup string }
	backups, load, shared := make([]string, len(owners)), map[string]int{}, map[pair]int{}
	for _, owner := range owners {
		load[owner]++
	}
	share := map[string]int{} // by owner, the backups that each other node gets in an even spread
	for _, owner := range owners {
		share[owner] = ceilDiv(load[owner], max(1, len(nodes)-1))
	}
	even := ceilDiv(2*len(owners), max(1, len(nodes)))
	for _, fits := range []func(Node, int) bool{
		func(n Node, k int) bool { return n.Name == preferred[k] && load[n.Name] < even },
		func(n Node, k int) bool {
			return n.has(k) && shared[pair{owners[k], n.Name}] < share[owners[k]] && load[n.Name] < even
		},
		func(Node, int) bool { return true },
	} {
		for k, owner := range owners {
			if backups[k] != "" {
				continue
			}
			able := slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return n.Name == owner || load[n.Name] >= n.Room || !fits(n, k) })
			if len(able) == 0 {
				continue
			}
			best := slices.MinFunc(able, func(a, b Node) int {
				if c := cmp.Or(cmp.Compare(shared[pair{owner, a.Name}], shared[pair{owner, b.Name}]), cmp.Compare(load[a.Name], load[b.Name])); c != 0 {
					return c
				}
				return before(job, uint64(k), a.Name, b.Name)
			}).Name
			backups[k] = best
			load[best]++
			shared[pair{owner, best}]++
		}
	}
	for _, n := range nodes {
		swapInto(n.Name, n.Room-load[n.Name], owners, backups)
	}
	return backups
}

// swapInto uses the free room of a node whose own primaries lack backups, because all other nodes are full. The node
// takes over the backup of another node's shard, which frees a place for one of its own.
func swapInto(node string, free int, owners, backups []string) {
	j := 0
	for k := 0; k < len(owners) && free > 0; k++ {
		if owners[k] != node || backups[k] != "" {
			continue
		}
		for j < len(owners) && (owners[j] == node || backups[j] == node || backups[j] == "") {
			j++
		}
		if j == len(owners) {
			return
		}
		backups[k], backups[j] = backups[j], node
		free--
	}
}

func ceilDiv(a, b int) int { return (a + b - 1) / b }
