package place

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// A job is placed, loses a node, and gets it back.
func TestStripes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := make([]Node, rapid.IntRange(2, 9).Draw(t, "nodes"))
		sizes := make([]int, 8*len(nodes))
		chunks := len(sizes)*rapid.IntRange(1, 4).Draw(t, "whole") + rapid.IntRange(0, len(sizes)).Draw(t, "rest")
		for k := range sizes {
			sizes[k] = (k+1)*chunks/len(sizes) - k*chunks/len(sizes)
		}
		for i := range nodes {
			nodes[i] = Node{Name: fmt.Sprint(i), Room: len(sizes)}
		}
		check := func(owners []string) {
			load := map[string]int{}
			for k, owner := range owners {
				load[owner] += sizes[k]
				if slices.Contains(owners[k-k%len(nodes):k], owner) {
					t.Fatalf("a row of %v has node %s twice", owners, owner)
				}
				if chunks%len(sizes) == 0 && k > 0 && owners[k-1] == owner {
					t.Fatalf("%v has neighbours on node %s", owners, owner)
				}
			}
			if loads := slices.Sorted(maps.Values(load)); loads[len(nodes)-1]-loads[0] > 1 {
				t.Fatalf("the nodes have %v chunks", loads)
			}
			if again := Refit("job", sizes, nodes, owners); !slices.Equal(again, owners) {
				t.Fatalf("%v moved to %v for no reason", owners, again)
			}
		}
		first := Stripes("job", sizes, nodes, nil)
		check(first)
		if got := Stripes("job", sizes, rapid.Permutation(nodes).Draw(t, "mixed"), nil); !slices.Equal(got, first) {
			t.Fatalf("the order of nodes turns %v into %v", first, got)
		}
		fewer := Refit("job", sizes, nodes[1:], first)
		for k := range fewer {
			if (fewer[k] != first[k]) != (first[k] == nodes[0].Name) {
				t.Fatalf("the loss of node 0 turns %v into %v", first, fewer)
			}
		}
		check(Refit("job", sizes, nodes, fewer))
	})
}

func TestStripesRespectRoom(t *testing.T) {
	sizes := []int{1, 1, 1, 1}
	owners := Stripes("job", sizes, []Node{{Name: "a", Room: 1}, {Name: "b", Room: 4}}, nil)
	if slices.Sort(owners); !slices.Equal(owners, []string{"a", "b", "b", "b"}) {
		t.Errorf("the owners are %v", owners)
	}
	if owners := Stripes("job", sizes, []Node{{Name: "a", Room: 3}}, nil); owners != nil {
		t.Errorf("too little room gives %v", owners)
	}
}
