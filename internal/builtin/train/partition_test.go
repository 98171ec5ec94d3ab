package train

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// Every example goes to one client, and kinds differ in how many classes a
// client has.
func TestPartition(t *testing.T) {
	d := digits(t, 1).Train
	for _, c := range []struct {
		p      Partition
		lo, hi float64 // classes per client
	}{
		{Partition{Kind: "iid"}, 9.5, 10},
		{Partition{Kind: "classes", Classes: 2}, 1.5, 3.5},
		{Partition{Kind: "dirichlet", Alpha: 0.1}, 1.5, 4.5},
		{Partition{Kind: "dirichlet", Alpha: 100}, 9, 10},
		{Partition{Kind: "shards", Shard: 36}, 1.5, 3.5},
		{Partition{Kind: "dirichlet_balanced", Alpha: 0.1}, 1.5, 4.5},
		{Partition{Kind: "dirichlet_balanced", Alpha: 100}, 8, 10},
		{Partition{Kind: "dirichlet_inner", Alpha: 0.1}, 1, 6},
		{Partition{Kind: "dirichlet_inner", Alpha: 100}, 9, 10},
		{Partition{Kind: "linear"}, 8, 10},
		{Partition{Kind: "square"}, 7, 10},
		{Partition{Kind: "exponential"}, 1, 5},
	} {
		parts, err := c.p.Deal(d.Y, nil, 20, 7)
		if err != nil {
			t.Fatal(err)
		}
		var all []int
		classes := 0
		for _, part := range parts {
			all = append(all, part...)
			has := map[int32]bool{}
			for _, i := range part {
				has[d.Y[i]] = true
			}
			classes += len(has)
		}
		slices.Sort(all)
		if len(all) != d.N || len(slices.Compact(all)) != d.N {
			t.Errorf("%+v: %d examples dealt out, want each of %d once", c.p, len(all), d.N)
		}
		if x := float64(classes) / 20; x < c.lo || x > c.hi {
			t.Errorf("%+v: %v classes per client, want %v to %v", c.p, x, c.lo, c.hi)
		}
	}
	if _, err := (Partition{Kind: "iid"}).Deal(d.Y, nil, d.N+1, 7); err == nil || !strings.Contains(err.Error(), "want fewer clients") {
		t.Errorf("more clients than examples: %v", err)
	}
	if _, err := (Partition{Kind: "dirichlet", Alpha: 0.1, MinSize: 60}).Deal(d.Y, nil, 20, 7); err == nil || !strings.Contains(err.Error(), "min_size = 60") {
		t.Errorf("min_size out of reach: %v", err)
	}
}

// The clients' sizes follow the definition of each kind.
func TestPartitionSizes(t *testing.T) {
	d := digits(t, 1).Train
	for _, c := range []struct {
		p    Partition
		want func(i, n int) bool
	}{
		{Partition{Kind: "dirichlet_inner", Alpha: 0.01}, func(_, n int) bool { return n == d.N/10 || n == d.N/10+1 }},
		{Partition{Kind: "dirichlet_balanced", Alpha: 0.5}, func(_, n int) bool { return n > 30 && n < 330 }},
		{Partition{Kind: "linear"}, func(i, n int) bool { return abs(n-d.N*(i+1)/55) <= 2 }},
		{Partition{Kind: "square"}, func(i, n int) bool { return abs(n-d.N*(i+1)*(i+1)/385) <= 10 }},
		{Partition{Kind: "exponential", MinSize: 3}, func(i, n int) bool { return n >= 3 && (i < 9 || n > d.N*6/10) }},
	} {
		parts, err := c.p.Deal(d.Y, nil, 10, 7)
		if err != nil {
			t.Fatal(err)
		}
		for i := range parts {
			if n := len(parts[i]); !c.want(i, n) {
				t.Errorf("%+v: client %d has %d of %d examples", c.p, i, n, d.N)
			}
		}
	}
}

func abs(x int) int { return max(x, -x) }

// The examples of an owner stay together, and a partition with an empty client is refused.
func TestNatural(t *testing.T) {
	owner := []int32{4, 0, 0, 2, 4, 4, 0, 4, 2, 1}
	y := make([]int32, len(owner))
	for clients, want := range map[int]string{4: "[[0 4 5 7] [1 2 6] [3 8] [9]]", 2: "[[0 4 5 7 9] [1 2 6 3 8]]"} {
		if parts, err := (Partition{Kind: "natural"}).Deal(y, owner, clients, 1); err != nil || fmt.Sprint(parts) != want {
			t.Errorf("%d clients: %v, %v, want %s", clients, parts, err, want)
		}
	}
	for want, c := range map[string]struct {
		owner        []int32
		clients, min int
	}{"want 4 or fewer": {owner, 5, 1}, "fewer than min_size = 2": {owner, 4, 2}, "do not say which client owns": {nil, 2, 1}} {
		if _, err := (Partition{Kind: "natural", MinSize: c.min}).Deal(y, c.owner, c.clients, 1); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// Very unequal partitions terminate quickly: they assign all examples, or are refused.
func TestPartitionExtremes(t *testing.T) {
	y := digits(t, 1).Train.Y[:200]
	for _, kind := range PartitionKinds[:len(PartitionKinds)-1] {
		for _, alpha := range []float64{1e-300, 0.01, 1e300} {
			for _, clients := range []int{1, 7, 50} {
				p := Partition{Kind: kind, Alpha: alpha, Classes: 3, Shard: 11}
				parts, err := p.Deal(y, nil, clients, 3)
				if err != nil {
					want := "want a larger alpha, fewer clients"
					if kind == "shards" {
						want = "want a smaller shard, fewer clients"
					}
					if !strings.Contains(err.Error(), want) {
						t.Errorf("%+v, %d clients: %v", p, clients, err)
					}
					continue
				}
				n := 0
				for _, part := range parts {
					n += len(part)
				}
				if n != len(y) || len(parts) != clients {
					t.Errorf("%+v: %d of %d examples to %d of %d clients", p, n, len(y), len(parts), clients)
				}
			}
		}
	}
}
