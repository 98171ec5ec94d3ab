package aggregate

import (
	"math"

	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "mean_around_median",
		Doc:     "the mean of the m − f values of every coordinate that are nearest to its median",
		Paper:   "Xie, Koyejo and Gupta, Generalized Byzantine-tolerant SGD, 2018, arXiv:1802.10116",
		Formula: "The mean of the m − f values of every coordinate nearest to its median (Xie, Koyejo and Gupta, arXiv:1802.10116). Of equally near ones the lowest rank is in.",
		Notes: []string{
			"Assumes m ≥ 2f + 1.",
			"By examples values count until they have the mass of m − f average ones, the last in part.",
			"Not against errors near the median.",
		},
		By:     ByUniform,
		Hypers: []optim.Hyper{faulty(1)},
		New32:  newMeanAroundMedian[float32],
		New64:  newMeanAroundMedian[float64],
	})
}

// meanAroundMedian also ends bulyan. By examples the values nearest to the weighted
// median count until they have the mass of m − f average ones, the last in part.
type meanAroundMedian[T optim.Float] struct {
	spec Spec
	f    int
	columns[T]
}

func newMeanAroundMedian[T optim.Float](v Values) (Rule[T], error) {
	f, err := v.tolerated("mean_around_median", func(f int) int { return 2*f + 1 })
	return &meanAroundMedian[T]{spec: Spec{Name: "mean_around_median", By: v.By, Combines: true, Values: true}, f: f}, err
}

// Spec returns the description of the aggregation rule.
func (r *meanAroundMedian[T]) Spec() *Spec { return &r.spec }

// Solve implements [Solver]. The weights are for losses only.
func (*meanAroundMedian[T]) Solve(k *Step) { k.average() }

// Combine writes to s.Out, for each coordinate, the mean of the k.M-f values (at least one) nearest to the median.
func (r *meanAroundMedian[T]) Combine(k *Step, s *Span[T]) {
	r.nearMedian(k, s, max(1, k.M-r.f))
}

// nearMedian writes to s.Out, for each coordinate, the mean of the values nearest to the median; many is their number.
// It ignores contributions whose weight is 0.
func (c *columns[T]) nearMedian(k *Step, s *Span[T], many int) {
	if !k.even() {
		part := float64(many) / float64(k.M)
		all := 0.0
		for _, m := range k.Mass {
			all += m
		}
		c.weighed(k, s, func(column []entry) float64 { return nearest(column, middle(column), float64(part*all)) })
		return
	}
	c.sorted(k, s, func(at int, sorted [][]T) {
		m := len(sorted)
		for j := range sorted[0] {
			median := (float64(sorted[(m-1)/2][j]) + float64(sorted[m/2][j])) / 2
			lo, hi := (m-1)/2, (m-1)/2 // those from lo to hi−1 are in
			for hi-lo < min(many, m) {
				switch {
				case lo == 0:
					hi++
				case hi == m:
					lo--
				default:
					below, above := median-float64(sorted[lo-1][j]), float64(sorted[hi][j])-median
					if below < above || below == above && comesFirst(k, s, at+j, sorted[lo-1][j], sorted[hi][j]) {
						lo--
					} else {
						hi++
					}
				}
			}
			sum := 0.0
			for _, row := range sorted[lo:hi] {
				sum += float64(row[j])
			}
			s.Out[at+j] = T(sum / float64(hi-lo))
		}
	})
}

// comesFirst reports whether a contribution with value x at parameter j comes before
// the first with value y: of equally near values the one of the lowest rank is in.
func comesFirst[T optim.Float](k *Step, s *Span[T], j int, x, y T) bool {
	for i := range k.M {
		if v := s.Rows[i][j]; k.Weights[i] != 0 && (v == x || v == y) {
			return v == x
		}
	}
	return true
}

// nearest is the mean of the values of a column nearest to x that have the given
// mass together.
func nearest(column []entry, x, mass float64) float64 {
	hi := 0 // those from lo to hi−1 are in; their first neighbours are the nearest left
	for hi < len(column) && column[hi].x < x {
		hi++
	}
	lo, sum, left := hi, 0.0, min(mass, massOf(column))
	all := left
	for left > 0 && hi-lo < len(column) {
		below, above := math.Inf(1), math.Inf(1)
		if lo > 0 {
			below = x - column[lo-1].x
		}
		if hi < len(column) {
			above = column[hi].x - x
		}
		var e entry
		if below <= above {
			lo--
			e = column[lo]
		} else {
			e = column[hi]
			hi++
		}
		part := min(e.mass, left)
		sum += float64(part * e.x)
		left -= part
	}
	return sum / all
}
