package aggregate

import (
	"math"
	"slices"

	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "bulyan",
		Doc:     "selects m − 2f gradients by repeating krum, then averages each coordinate around their median",
		Paper:   "El Mhamdi, Guerraoui and Rouault, The Hidden Vulnerability, ICML 2018, arXiv:1802.07927",
		Formula: "Krum chooses m − 2f gradients, one after the other; then mean_around_median with m − 4f values (El Mhamdi, Guerraoui and Rouault, arXiv:1802.07927).",
		Notes: []string{
			"Assumes m ≥ 4f + 3. The last to be chosen have one neighbour each, so that two of them always tie: the lowest rank is in.",
			"By examples as in its two parts.",
			"Not against honest ranks with different data, most of which it drops.",
		},
		By:     ByUniform,
		Hypers: []optim.Hyper{faulty(1)},
		New32:  newBulyan[float32],
		New64:  newBulyan[float64],
	})
}

// bulyan gives the chosen contributions weights above 0, by which Combine knows
// them.
type bulyan[T optim.Float] struct {
	spec Spec
	f    int
	columns[T]
}

func newBulyan[T optim.Float](v Values) (Rule[T], error) {
	f, err := v.tolerated("bulyan", func(f int) int { return 4*f + 3 })
	return &bulyan[T]{spec: Spec{Name: "bulyan", By: v.By, Passes: []Pass{{Sums: Distances}}, Combines: true}, f: f}, err
}

// Spec returns the description of the aggregation rule.
func (r *bulyan[T]) Spec() *Spec { return &r.spec }

// Solve selects k.M-2f contributions (at least one) by repeatedly taking the one with the best Krum score, and sets the
// weights of their mean.
func (r *bulyan[T]) Solve(k *Step) {
	d := k.distances()
	part, left, neighbours := make([]float64, k.M), make([]int, k.M), make([][]int, k.M)
	for i := range left {
		left[i], neighbours[i] = i, order(d[i])
	}
	for range max(1, k.M-2*r.f) {
		// The nearest neighbours among those that are left.
		many, best, least := max(1, len(left)-r.f-2), -1, math.Inf(1)
		for _, i := range left {
			neighbours[i] = slices.DeleteFunc(neighbours[i], func(j int) bool { return j == i || part[j] == 1 })
			score := 0.0
			for j, p := range k.take(neighbours[i], many) {
				score += float64(p * k.Mass[j] * d[i][j])
			}
			if best < 0 || score < least {
				best, least = i, score
			}
		}
		part[best] = 1
		left = slices.DeleteFunc(left, func(i int) bool { return i == best })
	}
	k.meanOf(part)
}

// Combine writes to s.Out, for each coordinate, the mean of the k.M-4f selected values (at least one) nearest to the
// median.
func (r *bulyan[T]) Combine(k *Step, s *Span[T]) { r.nearMedian(k, s, max(1, k.M-4*r.f)) }
