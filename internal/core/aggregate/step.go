package aggregate

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/rng"
	"tributary/layout"
)

// Begin initializes k for step t of a job. present describes the ranks that pushed a contribution, in ascending order,
// and determines the step's rows. state is copied.
func (k *Step) Begin(spec *Spec, seed, t uint64, present []Meta, state []float64) {
	k.T, k.Key = t, rng.New(seed, "aggregate").With(t)
	k.Rows, k.Mass, k.Sums = k.Rows[:0], k.Mass[:0], k.Sums[:0]
	for i := range present {
		if m := &present[i]; !spec.names(m.Rank) {
			k.Rows, k.Mass = append(k.Rows, *m), append(k.Mass, spec.mass(m))
		}
	}
	k.M, k.private = len(k.Rows), spec.Private
	for i := 0; k.private && i < k.M; i++ {
		k.Rows[i] = Meta{Rank: k.Rows[i].Rank}
	}
	if k.M > 0 && k.Mass[0] > 0 && k.even() { // whatever they are, as good as uniform to the last bit
		for i := range k.Mass {
			k.Mass[i] = 1
		}
	}
	for _, n := range spec.Named {
		for i := range present {
			if present[i].Rank == n.Rank {
				k.Rows = append(k.Rows, present[i])
			}
		}
	}
	k.State = append(k.State[:0], state...)
	k.clear(spec)
}

func (s *Spec) names(rank int) bool {
	return slices.ContainsFunc(s.Named, func(n Named) bool { return n.Rank == rank })
}

// Complete reports whether the step can be solved: it has at least one contribution and the vectors of all named ranks.
// A private rule needs no contribution.
func (k *Step) Complete(spec *Spec) bool {
	return (k.M > 0 || spec.Private) && len(k.Rows) == k.M+len(spec.Named)
}

// ErrNoSecret is returned for a step of a private rule that lacks [Step.Secret].
var ErrNoSecret = errors.New("the private aggregation has no secret from which to draw its noise")

// Share returns the fraction of the given number of ranks that contributed. It is always 1 under a private rule, because
// the number of contributions has no noise.
func (k *Step) Share(ranks int) float64 {
	if k.private {
		return 1
	}
	return float64(k.M) / float64(ranks)
}

// mass returns a contribution's weight: its number of examples if the rule weighs by examples, and 1 otherwise.
func (s *Spec) mass(m *Meta) float64 {
	switch {
	case s.By != ByExamples:
		return 1
	case m.Examples > 0: // false for NaN
		return m.Examples
	}
	return 0
}

// clear readies the solution to be filled.
func (k *Step) clear(spec *Spec) {
	k.Own = k.Own[:0]
	for i := range k.M {
		k.Own = append(k.Own, spec.mass(&k.Rows[i]))
	}
	k.Weights = zeros(k.Weights, len(k.Rows))
	k.Coef = zeros(k.Coef, spec.coefs(len(k.Rows))+spec.TensorCoefs(len(k.Rows), k.Layout))
	k.Next, k.Idle = append(k.Next[:0], k.State...), false
}

func zeros(x []float64, n int) []float64 {
	if cap(x) < n {
		return make([]float64, n)
	}
	x = x[:n]
	clear(x)
	return x
}

func (s *Spec) coefs(rows int) int {
	if s.Coef == nil {
		return 0
	}
	return s.Coef(rows)
}

// TensorCoefs is the number of scalars that [Pass.ByTensor] adds to Step.Coef and to a solution.
func (s *Spec) TensorCoefs(rows int, l *layout.Layout) int {
	if slices.ContainsFunc(s.Passes, func(p Pass) bool { return p.ByTensor }) {
		return rows * len(l.Tensors)
	}
	return 0
}

// Solve solves r after the passes whose totals are in k.Sums. Without any
// contribution, or without a named rank, the step is idle. The error says that a
// solution is not finite.
func Solve(r Solver, k *Step) error {
	spec := r.Spec()
	if spec.Private && k.Secret == [32]byte{} {
		return ErrNoSecret
	}
	k.clear(spec)
	if k.Idle = !k.Complete(spec); k.Idle {
		return nil
	}
	r.Solve(k)
	for i, w := range k.Weights { // a contribution of norm 1e-30 may be wanted at any length
		if math.Abs(w) > math.MaxFloat32 && !math.IsInf(w, 0) {
			k.Weights[i] = math.Copysign(math.MaxFloat32, w)
		}
	}
	return k.check(spec)
}

func (k *Step) check(spec *Spec) error {
	for _, part := range []struct {
		name string
		x    []float64
	}{{"weight", k.Weights}, {"scalar", k.Coef}, {"state", k.Next}} {
		for i, x := range part.x {
			if math.IsNaN(x) || math.IsInf(x, 0) {
				return fmt.Errorf("the aggregation %s found %v for %s %d of step %d", spec.Name, x, part.name, i, k.T)
			}
		}
	}
	return nil
}

// Loss returns the loss of the aggregate, Σ wᵢ·lossᵢ with the solved weights, and the total number of examples in all
// contributions. Under a private rule they are always 0 and 1, so that the update rule treats all steps alike.
func (k *Step) Loss() (loss, examples float64) {
	if k.private {
		return 0, 1
	}
	for i := range k.Rows {
		loss += float64(k.Weights[i] * k.Rows[i].Loss)
		if i < k.M {
			examples += k.Rows[i].Examples
		}
	}
	return loss, examples
}

// MeanLoss returns the mean loss of the contributing ranks, weighted by k.Mass and independent of the rule's weights.
// This is the loss that users see.
func (k *Step) MeanLoss() (loss float64) {
	total := 0.0
	for _, m := range k.Mass[:k.M] {
		total += m
	}
	for i, m := range k.Mass[:k.M] {
		if total > 0 {
			loss += float64(m / total * k.Rows[i].Loss)
		}
	}
	return loss
}

// Average returns the weights normalized to sum to 1, for averaging buffer values such as the running means of a
// normalization layer. If the rule produced a negative weight or only zeros, it returns the normalized k.Mass.
func (k *Step) Average() []float64 {
	sum, negative := 0.0, false
	for _, w := range k.Weights {
		sum += w
		negative = negative || w < 0
	}
	if !negative && math.Abs(sum-1) <= 1e-9 {
		return k.Weights
	}
	from := k.Weights
	if negative || sum == 0 {
		from, sum = k.Mass, 0
		for _, m := range k.Mass {
			sum += m
		}
	}
	average := make([]float64, len(k.Rows))
	for i, w := range from {
		average[i] = w / sum
	}
	return average
}

// SolutionLen returns the length of [Step.Solution] for the given number of rows, excluding [Spec.TensorCoefs].
func (s *Spec) SolutionLen(rows int) int { return 1 + rows + s.coefs(rows) + s.State }

// Solution serializes the solved step (its idle flag, weights, scalars and next state) into one slice, which the
// solving shard sends to all other shards.
func (k *Step) Solution() []float64 {
	x := make([]float64, 1, 1+len(k.Weights)+len(k.Coef)+len(k.Next))
	if k.Idle {
		x[0] = 1
	}
	return append(append(append(x, k.Weights...), k.Coef...), k.Next...)
}

// Take loads x, a [Step.Solution] for the same rows, into k. If x is invalid, Take returns an error and leaves k
// unchanged.
func (k *Step) Take(spec *Spec, x []float64) error {
	if want := spec.SolutionLen(len(k.Rows)) + spec.TensorCoefs(len(k.Rows), k.Layout); len(x) != want {
		return fmt.Errorf("a solution of %d values for %d rows, want %d", len(x), len(k.Rows), want)
	}
	for i, v := range x {
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Errorf("value %d of a solution is %v", i, v)
		}
	}
	k.clear(spec)
	k.Idle = x[0] != 0
	x = x[1:]
	x = x[copy(k.Weights, x):]
	x = x[copy(k.Coef, x):]
	copy(k.Next, x)
	return nil
}

// Triangle is a symmetric matrix of sums, kept by rows up to the diagonal. The
// rows of a step come in this order: contributions, named ranks, summed slots.
type Triangle []float64

// At is element (i, j).
func (t Triangle) At(i, j int) float64 {
	if i < j {
		i, j = j, i
	}
	return t[i*(i+1)/2+j]
}
