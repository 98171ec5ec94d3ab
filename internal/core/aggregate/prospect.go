package aggregate

import (
	"slices"

	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "prospect",
		Doc:     "spectral_risk with a memory of every rank's last gradient: ranks may take turns, and the variance of their sampling goes to 0",
		Paper:   "Mehta et al., Distributionally Robust Optimization with Bias and Variance Reduction, ICLR 2024, arXiv:2310.13863",
		Formula: "spectral_risk with a memory of each rank's last gradient Gᵢ and its weight ρᵢ: Σ ρⱼ·Gⱼ + n/s·Σ (λᵢ·gᵢ − ρᵢ·Gᵢ), for s of n ranks that contribute (Mehta et al., arXiv:2310.13863, algorithm 1).",
		Notes: []string{
			"Assumes ranks that keep their data, and memory for a model per rank. Its noise vanishes at the optimum; it converges without a falling rate.",
			"Not against as spectral_risk.",
			"Differs: Takes any number of ranks in a step, the paper's algorithm one.",
		},
		Hypers: spectral,
		New32:  newProspect[float32],
		New64:  newProspect[float64],
	})
}

// prospect keeps, per rank, the last gradient Gᵢ, loss lᵢ and the weight ρᵢ with which
// Gᵢ is part of r = Σ ρᵢ·Gᵢ. With the weights λ of the losses before the step, the n
// ranks seen so far and the s that contribute now it returns
//
//	r + n/s · Σ (λᵢ·gᵢ − ρᵢ·Gᵢ)
//
// A rank's first loss counts at once, so that a first step with all ranks is the
// whole gradient. The state has l, ρ and whether it was seen, by rank.
type prospect[T optim.Float] struct {
	spec Spec
	v    Values
}

func newProspect[T optim.Float](v Values) (Rule[T], error) {
	return &prospect[T]{v: v, spec: Spec{Name: "prospect", NeedsLoss: true, State: 3 * v.Ranks, Combines: true,
		Slots: []Slot{{Name: "gradient", ByRank: true}, {Name: "sum"}}, Coef: func(rows int) int { return rows + 1 }}}, nil
}

// Spec returns the description of the aggregation rule.
func (r *prospect[T]) Spec() *Spec { return &r.spec }

// Solve implements [Solver]. The weights are λ; k.Coef has the ρ of the contributions
// and n/s.
func (r *prospect[T]) Solve(k *Step) {
	ranks := r.v.Ranks
	losses, rho, seen := k.Next[:ranks], k.Next[ranks:2*ranks], k.Next[2*ranks:]
	for i := range k.M {
		if rank := k.Rows[i].Rank; seen[rank] == 0 {
			losses[rank], seen[rank] = k.Rows[i].Loss, 1
		}
	}
	lambda := r.lambda(losses, seen)
	n := 0
	for _, s := range seen {
		n += int(s)
	}
	for i := range k.M {
		rank := k.Rows[i].Rank
		k.Weights[i], k.Coef[i] = lambda[rank], rho[rank]
		rho[rank], losses[rank] = lambda[rank], k.Rows[i].Loss
	}
	k.Coef[len(k.Rows)] = float64(n) / float64(k.M)
}

// lambda are the weights of the ranks that were seen, by rank.
func (r *prospect[T]) lambda(losses, seen []float64) []float64 {
	var known []float64
	for rank, l := range losses {
		if seen[rank] != 0 {
			known = append(known, l)
		}
	}
	q := spectralWeights(r.v, known)
	lambda := slices.Clone(seen)
	for rank := range lambda {
		if seen[rank] != 0 {
			lambda[rank], q = q[0], q[1:]
		}
	}
	return lambda
}

// Combine writes a variance-reduced gradient to s.Out: the stored weighted sum of all ranks' last gradients plus the
// scaled change from this step's contributions. It stores the new gradients and sum in s.Next.
func (r *prospect[T]) Combine(k *Step, s *Span[T]) {
	if len(s.Slots) == 0 {
		clear(s.Out)
		return
	}
	scale := k.Coef[len(k.Rows)]
	for rank := range s.Slots[0] {
		copy(s.Next[0][rank], s.Slots[0][rank])
	}
	sum, next := s.Slots[1][0], s.Next[1][0]
	for j := range s.Out {
		change := 0.0
		for i := range k.M {
			old := s.Next[0][k.Rows[i].Rank]
			g := s.Rows[i][j]
			change += float64(k.Weights[i]*float64(g)) - float64(k.Coef[i]*float64(old[j]))
			old[j] = g
		}
		before := float64(sum[j])
		s.Out[j] = T(before + float64(scale*change))
		next[j] = T(before + change)
	}
}
