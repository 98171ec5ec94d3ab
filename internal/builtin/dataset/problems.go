package dataset

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"tributary/internal/base/rng"
)

// halves are the classes of data without labels: they only serve to split them.
var halves = []string{"even", "odd"}

// blank is for games that need no data: a row for every rank that a job may have.
var blank = recipe{name: "none", dim: 1, classes: halves, n: 5120,
	example: func(i int, _ rng.Key) ([]float64, int, [][]float64) { return []float64{0}, i % 2, nil }}

// Effect is a weighted edge of a causal graph: it gives the strength with which one column influences another. Columns
// count from 0.
type Effect struct {
	From, To int
	By       float64
}

// Causes is the true causal graph of the data set "causes". Its edges are in topological order.
var Causes = []Effect{{5, 2, 1.2}, {5, 7, -0.8}, {3, 7, 1}, {2, 0, -1.1}, {7, 0, 0.7}, {7, 4, 1.3}, {0, 6, 0.9}, {4, 1, -0.6}}

// causes are 8 columns that drive each other linearly, each with noise of deviation 1.
var causes = recipe{name: "causes", dim: 8, classes: halves, n: 2500,
	example: func(i int, k rng.Key) ([]float64, int, [][]float64) {
		x := make([]float64, 8)
		for j := range x {
			x[j] = k.Normal(uint64(j))
		}
		for _, e := range Causes {
			x[e.To] += float64(e.By * x[e.From])
		}
		return x, i % 2, nil
	}}

// knapsacks are linear programs: fill a knapsack with shares of 5 items, whose values follow
// from the features by a fourth power. The class is the item that fits in part; beside it is the
// matrix that gives the reduced costs of this solution.
var knapsacks = recipe{name: "knapsacks", dim: 6, classes: []string{"1", "2", "3", "4", "5"}, n: 5000,
	beside: []Beside{{Name: "reduced_costs", Width: 25}},
	example: func(_ int, k rng.Key) ([]float64, int, [][]float64) {
		x, weight, room := uniform(k, 6), []float64{2, 3, 4, 3, 2}, 6.5
		density := func(j int) float64 { v := 1 + x[j] + x[j+1]/2; return v * v * v * v / weight[j] }
		order := []int{0, 1, 2, 3, 4}
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(density(b), density(a)) })
		whole := 0
		for ; weight[order[whole]] < room; whole++ {
			room -= weight[order[whole]]
		}
		m, part := make([]float64, 25), order[whole]
		for place, j := range order {
			sign := float64(cmp.Compare(place, whole)) // more of what is left out, less of what is in
			m[5*j+j], m[5*j+part] = sign, -sign*weight[j]/weight[part]
		}
		m[5*part+part] = -1 / weight[part] // room left empty
		return x, part, [][]float64{m}
	}}

// targetDomain names the unlabelled copies of the data set domains.
const targetDomain = "target_domain"

// shift makes two domains of images. The target's are one pixel to the right, and noisy. Each
// training example gets another one's image of the target as its copy; the test part is the
// target's.
func (s *Set) shift() {
	for part, d := range []*Examples{s.Train, s.Test} {
		key, order, target := rng.New(uint64(part), "domains"), make([]int, d.N), make([]float32, len(d.X))
		for i := range target {
			if target[i] = float32(0.1 * key.Normal(uint64(i))); i%d.Width > 0 {
				target[i] += d.X[i-1]
			}
		}
		if d.Name = "domains"; d == s.Test {
			d.X = target
		}
		key.With(0).Perm(order)
		d.Beside = []Beside{{Name: targetDomain, Width: 1, Copies: rows(nil, target, d.Dim, order)}}
	}
}

// centre gives each column of scaled data the mean 0 in the training part, and its own unit
// again but for one factor for all, which leaves the effects between them as they are.
func (s *Set) centre(span func(feature int) float64) {
	d := s.Train
	mean, deviation := make([]float64, d.Dim), make([]float64, d.Dim)
	for i, x := range d.X {
		mean[i%d.Dim] += float64(x) / float64(d.N)
	}
	for i, x := range d.X {
		far := (float64(x) - mean[i%d.Dim]) * span(i%d.Dim)
		deviation[i%d.Dim] += far * far / float64(d.N)
	}
	unit := 1.0
	if varied := slices.DeleteFunc(deviation, func(v float64) bool { return v == 0 }); len(varied) > 0 {
		unit = math.Sqrt(slices.Min(varied))
	}
	for _, part := range [][]float32{s.Train.X, s.Test.X} {
		for i, x := range part {
			part[i] = float32((float64(x) - mean[i%d.Dim]) * span(i%d.Dim) / unit)
		}
	}
}

// FeatureNames returns the name of each feature: its column's name, or x1, x2, … for unnamed columns. A categorical
// column has one feature NAME=WORD for each of its values.
func (s *Schema) FeatureNames() (all []string) {
	for _, c := range s.Columns {
		for j := range c.width() {
			name := cmp.Or(c.Name, "x"+strconv.Itoa(len(all)+1))
			if c.Levels != nil {
				name += "=" + c.Levels[j]
			}
			all = append(all, name)
		}
	}
	return all
}
