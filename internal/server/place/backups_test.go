package place

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// Backups fit whenever any assignment would, and never share a node with their primaries.
func TestBackupsFit(t *testing.T) { eachWay(t, testBackupsFit) }

type backupPlacer = func(job string, owners []string, nodes []Node) []string

func eachWay(t *testing.T, test func(*testing.T, backupPlacer)) {
	t.Run("plain", func(t *testing.T) { test(t, Backups) })
	t.Run("striped", func(t *testing.T) { test(t, StripedBackups) })
}

func testBackupsFit(t *testing.T, place backupPlacer) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		shards, total := 1+r.IntN(12), 0
		var nodes []Node
		for i := range 1 + r.IntN(5) {
			files := r.Uint64()
			nodes = append(nodes, Node{Name: fmt.Sprint("ps-", i), Room: r.IntN(shards + 1), Has: func(k int) bool { return files>>k&1 == 1 }})
			total += nodes[i].Room
		}
		owners := Fit("job", shards, nodes, nil)
		if owners == nil {
			continue
		}
		backups, load, placed := place("job", owners, nodes), map[string]int{}, 0
		for k, b := range backups {
			if load[owners[k]]++; b == owners[k] {
				t.Fatalf("primaries %v, backups %v", owners, backups)
			} else if b != "" {
				load[b]++
				placed++
			}
		}
		// No node has room for more than one replica of each shard, so the total room is the only limit.
		if placed != min(shards, total-shards) || slices.ContainsFunc(nodes, func(n Node) bool { return load[n.Name] > n.Room }) {
			t.Fatalf("nodes %v, primaries %v, backups %v", nodes, owners, backups)
		}
		if slices.Reverse(nodes); !slices.Equal(backups, place("job", owners, nodes)) {
			t.Fatalf("the order of the nodes matters: %v", nodes)
		}
	}
}

func TestBackupsAreSpread(t *testing.T) { eachWay(t, testBackupsAreSpread) }

func testBackupsAreSpread(t *testing.T, place backupPlacer) {
	for servers := 2; servers <= 9; servers++ {
		shards := 8 * servers
		var nodes []Node
		for i := range servers {
			nodes = append(nodes, Node{Name: fmt.Sprint("ps-", i), Room: shards})
		}
		owners, shared, load := Fit("job", shards, nodes, nil), map[[2]string]int{}, map[string]int{}
		for k, b := range place("job", owners, nodes) {
			pair := [2]string{owners[k], b}
			shared[pair]++
			if load[b]++; shared[pair] > ceilDiv(8, servers-1) || load[b] > 9 {
				t.Fatalf("%d servers: %s has %d backups, %d of them for %s", servers, b, load[b], shared[pair], owners[k])
			}
		}
	}
}

// The first shards keep the ranks' states, so a node with two of their backups would have the busiest link.
func TestEveryRowHasOneBackupOnEachNode(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range 300 {
		job, servers := fmt.Sprint("job-", r.Uint32()), 2+r.IntN(8)
		shards := servers * (1 + r.IntN(8))
		var nodes []Node
		for i := range servers {
			files := r.Uint64()
			nodes = append(nodes, Node{Name: fmt.Sprint("ps-", i), Room: shards, Has: func(k int) bool { return files>>k&1 == 1 }})
		}
		owners := Stripes(job, slices.Repeat([]int{1}, shards), nodes, nil)
		for row := range slices.Chunk(StripedBackups(job, owners, nodes), servers) {
			if len(slices.Compact(slices.Sorted(slices.Values(row)))) != servers {
				t.Fatalf("%s with the primaries %v has the row %v", job, owners, row)
			}
		}
	}
}
