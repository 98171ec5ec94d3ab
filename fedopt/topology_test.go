package fedopt

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// anyTopology draws one that is connected.
func anyTopology(t *rapid.T) *Topology {
	name, n := rapid.SampledFrom(Topologies).Draw(t, "topology"), rapid.IntRange(2, 24).Draw(t, "nodes")
	if name == "torus" {
		n = rapid.IntRange(2, 5).Draw(t, "rows") * rapid.IntRange(2, 5).Draw(t, "columns")
	}
	top, err := NewTopology(name, n, rapid.Float64Range(0.5, 1).Draw(t, "edges"), rapid.Uint64().Draw(t, "seed"))
	if err != nil {
		t.Fatal(err)
	}
	return top
}

// Every topology has weights in [0, 1] whose rows and columns sum to 1, so
// averaging keeps the mean; undirected ones are symmetric; all pass the check.
func TestWeights(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		top := anyTopology(t)
		n := len(top.Neighbours)
		w := make([][]float64, n)
		for i := range w {
			w[i] = make([]float64, n)
			w[i][i] = 1
			for _, j := range top.Neighbours[i] {
				w[i][j] = top.Weight(i, j)
				w[i][i] -= w[i][j]
			}
		}
		for i := range w {
			row, column := 0.0, 0.0
			for j := range w {
				row, column = row+w[i][j], column+w[j][i]
				if w[i][j] < -1e-15 || w[i][j] > 1 {
					t.Fatalf("weight %d, %d is %v", i, j, w[i][j])
				}
				if !top.Directed && w[i][j] != w[j][i] {
					t.Fatalf("weights %d, %d: %v and %v", i, j, w[i][j], w[j][i])
				}
			}
			if math.Abs(row-1) > 1e-12 || math.Abs(column-1) > 1e-12 {
				t.Fatalf("node %d: row %v, column %v, want 1", i, row, column)
			}
		}
		if err := top.check(); err != nil {
			t.Fatal(err)
		}
		if g := top.Gap(); g <= 1e-4 || g > 1+1e-12 {
			t.Fatalf("spectral gap %v of a connected topology", g)
		}
		if !top.Directed && top.MaxMixing() <= 1/float64(1+top.Degree()) {
			t.Fatalf("mixing settles below %v only, the default is 1/%d", top.MaxMixing(), 1+top.Degree())
		}
	})
}

// Gaps by formula: a ring's is 2/3·(1 − cos 2π/n), a star's 1/n, a complete
// graph's 1, an exponential one's 2/(1 + log₂ n) for powers of two.
func TestGaps(t *testing.T) {
	for _, n := range []int{4, 8, 16, 32} {
		for name, want := range map[string]float64{
			"ring": 2.0 / 3 * (1 - math.Cos(2*math.Pi/float64(n))), "star": 1 / float64(n), "complete": 1, "exponential": 2 / (1 + math.Log2(float64(n))),
		} {
			top, err := NewTopology(name, n, 0, 0)
			if err != nil {
				t.Fatal(err)
			}
			if got := top.Gap(); math.Abs(got-want) > 1e-12 {
				t.Errorf("%s of %d: gap %v, want %v", name, n, got, want)
			}
		}
	}
}

// Frozen: who hears whom in a logged run follows from its seed.
func TestErdosRenyi(t *testing.T) {
	top, err := NewTopology("erdos_renyi", 8, 0.3, 1)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(top.Draw, top.Neighbours), "1 [[2 3] [3 4] [0 4 6] [0 1 5] [1 2 6 7] [3 6 7] [2 4 5] [4 5]]"; got != want {
		t.Errorf("graph %s, want %s", got, want)
	}
}

// A topology that cannot agree is refused, and its pieces are named.
func TestBadTopologies(t *testing.T) {
	rule := NetworkRules[2]
	for _, c := range []struct {
		top  Topology
		want string
	}{
		{Topology{Neighbours: [][]int{{1}, {0}, {4}, nil, {2}}}, "disconnected, in 3 pieces: {0 1} {2 4} {3}"},
		{Topology{Neighbours: make([][]int, 300)}, "disconnected, in 300 pieces: {0} {1} {2} {3} {4} {5} {6} {7} …"},
		{Topology{Neighbours: [][]int{{1}, nil}}, "node 0 hears node 1, which does not hear it"},
		{Topology{Neighbours: [][]int{{1}, {2}, {1}}, Directed: true}, "who hears node 0 sum to 0.5, want 1"},
		{Topology{Neighbours: [][]int{{0}, {0}}}, "node 0 has the neighbours [0]"},
		{Topology{Neighbours: [][]int{{2}, {0}}}, "node 0 has the neighbours [2]"},
		{Topology{Neighbours: [][]int{{1, 1}, {0}}}, "node 0 has the neighbours [1 1]"},
		{Topology{Neighbours: [][]int{nil}}, "1 nodes, want 2 or more"},
	} {
		if err := rule.Check(&c.top); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %s", c.top, err, c.want)
		}
	}
}

// Pieces against the plain way: who can be reached from where.
func TestPieces(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 12).Draw(t, "nodes")
		edges := rapid.SliceOfN(rapid.Bool(), n*n, n*n).Draw(t, "edges")
		sparse := rapid.SliceOfN(rapid.Bool(), n*n, n*n).Draw(t, "sparse")
		top := undirected(n, func(i, j int) bool { return edges[i*n+j] && sparse[i*n+j] })
		reach := make([][]bool, n)
		for i := range reach {
			reach[i] = make([]bool, n)
			reach[i][i] = true
			for _, j := range top.Neighbours[i] {
				reach[i][j] = true
			}
		}
		for k := range n {
			for i := range n {
				for j := range n {
					reach[i][j] = reach[i][j] || reach[i][k] && reach[k][j]
				}
			}
		}
		var want [][]int
		for i := range n {
			if slices.Index(reach[i], true) == i { // the first of its piece
				var p []int
				for j, ok := range reach[i] {
					if ok {
						p = append(p, j)
					}
				}
				want = append(want, p)
			}
		}
		if got := top.Pieces(); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("pieces %v, want %v", got, want)
		}
	})
}

// In round k of one_peer, node i takes half of node i + 2^((k−1) mod ⌈log₂ n⌉). A cycle shrinks the distance to the mean
// by its gap, and reaches the mean exactly if n is a power of two.
func TestOnePeer(t *testing.T) {
	for n := 2; n <= 33; n++ {
		top, _ := NewTopology("one_peer", n, 0, 0)
		period := int(math.Ceil(math.Log2(float64(n))))
		if top.Period() != period || top.Degree() != 1 || !top.Directed {
			t.Fatalf("%d nodes: period %d and degree %d, want %d and 1", n, top.Period(), top.Degree(), period)
		}
		x := make([][]float64, n)
		for i := range x {
			x[i] = []float64{float64(i * i)}
		}
		net, err := NewNetwork(NetworkRule{Name: "atc", LR: 1}, top, x, 0)
		if err != nil {
			t.Fatal(err)
		}
		mean := make([]float64, 1)
		first := net.Mean(mean)
		for k := 1; k <= 2*period; k++ {
			before := clone(net.X)
			net.Step(uint64(k), like(before), nil)
			for i := range n {
				if want := (before[i][0] + before[(i+1<<((k-1)%period))%n][0]) / 2; net.X[i][0] != want {
					t.Fatalf("%d nodes: node %d has %v after round %d, want %v", n, i, net.X[i][0], k, want)
				}
			}
			if left := net.Mean(mean); k == period && left > first*(1-top.Gap())+1e-9 {
				t.Errorf("%d nodes: a cycle leaves a distance of %v out of %v, and the gap is %v", n, left, first, top.Gap())
			}
		}
		if exact := math.Abs(top.Gap()-1) < 1e-12; exact != (n&(n-1) == 0) {
			t.Errorf("%d nodes: the gap of a cycle is %v", n, top.Gap())
		}
	}
}
