package aggregate

import (
	"fmt"
	"math"

	"tributary/internal/base/portable"
	"tributary/internal/base/solve"
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "mda",
		Doc:     "the mean of the m − f gradients with the smallest diameter",
		Paper:   "Rousseeuw, 1985; El Mhamdi et al., Distributed Momentum for Byzantine-resilient SGD, ICLR 2021, arXiv:2003.00010",
		Formula: aboutMda.formula,
		Notes:   aboutMda.notes,
		By:      ByUniform,
		Hypers:  []optim.Hyper{faulty(1)},
		New: func(v Values) (Solver, error) {
			f, err := v.subsets("mda", 1_000_000)
			return &solver{Spec{Name: "mda", By: v.By, Passes: []Pass{{Sums: Distances}}}, func(k *Step) {
				d := k.distances()
				// Rows only ever widen a set, so it can be given up early.
				k.meanOf(bestSubset(k.M, max(1, k.M-f), func(set []int, width float64) float64 {
					last := set[len(set)-1]
					for _, i := range set {
						width = max(width, d[i][last])
					}
					return width
				}))
			}}, err
		},
	})
	Register(Def{
		Name:    "smea",
		Doc:     "the mean of the m − f gradients whose covariance has the smallest top eigenvalue",
		Paper:   "Allouah et al., On the Privacy-Robustness-Utility Trilemma, ICML 2023, arXiv:2302.04787",
		Formula: aboutMda.formula,
		Notes:   aboutMda.notes,
		By:      ByUniform,
		Hypers:  []optim.Hyper{faulty(1)},
		New: func(v Values) (Solver, error) {
			// Each costs the cube of the ranks: a tenth of a second in all.
			f, err := v.subsets("smea", min(5_000, math.Floor(1e8/portable.Pow(float64(v.Ranks), 3))))
			return &solver{Spec{Name: "smea", By: v.By, Passes: []Pass{{Sums: Distances}}}, func(k *Step) {
				d, size, best := k.distances(), max(1, k.M-f), math.Inf(1)
				k.meanOf(bestSubset(k.M, size, func(set []int, _ float64) float64 {
					if len(set) < size {
						return 0
					}
					variance := topVariance(d, set, best)
					best = min(best, variance)
					return variance
				}))
			}}, err
		},
	})
}

// subsets reads f of a rule that looks at all ways to leave out f contributions.
func (v Values) subsets(rule string, most float64) (int, error) {
	f, err := v.tolerated(rule, func(f int) int { return 2*f + 1 })
	if err != nil {
		return f, err
	}
	ways := 1.0
	for i := range f {
		ways = ways * float64(v.Ranks-i) / float64(i+1)
	}
	if ways > most {
		return f, &optim.HyperError{Rule: rule, Name: "f", Text: fmt.Sprintf(
			"%s with f = %d of %d ranks would compare %.0f subsets in every step, at most %.0f are allowed: take another aggregation rule, such as multi_krum", rule, f, v.Ranks, ways, most)}
	}
	return f, nil
}

// bestSubset returns 1 for those of m contributions that are in the set of the given
// size with the least cost, the first in lexicographic order of equals. cost is that
// of a set, given the cost without its last element, which is never above it.
func bestSubset(m, size int, cost func(set []int, before float64) float64) []float64 {
	least, part := math.Inf(1), make([]float64, m)
	set := make([]int, 0, size)
	var grow func(from int, before float64)
	grow = func(from int, before float64) {
		for i := from; i <= m-size+len(set); i++ {
			set = append(set, i)
			if c := cost(set, before); c >= least {
				// Not better, whatever is added.
			} else if len(set) < size {
				grow(i+1, c)
			} else {
				least = c
				clear(part)
				for _, j := range set {
					part[j] = 1
				}
			}
			set = set[:len(set)-1]
		}
	}
	grow(0, 0)
	return part
}

// topVariance is the greatest eigenvalue of the covariance of a set of rows, times
// their number, from their squared distances; or a bound below it that is above
// enough already.
func topVariance(d solve.Matrix, set []int, enough float64) float64 {
	n := float64(len(set))
	means, all := make([]float64, len(set)), 0.0
	for i, p := range set {
		for _, q := range set {
			means[i] += d[p][q] / n
		}
		all += means[i] / n
	}
	// The trace is Σ of at most n − 1 eigenvalues above 0.
	if least := all / 2 * n / max(1, n-1); least > float64(enough*(1+1e-9)) {
		return least
	}
	centred := solve.NewMatrix(len(set))
	for i, p := range set {
		for j, q := range set {
			centred[i][j] = (means[i] + means[j] - all - d[p][q]) / 2
		}
	}
	return solve.TopEigenvalue(centred)
}

// aboutMda documents the rules mda and smea.
var aboutMda = about{
	"The mean of the m − f gradients that lie closest together: with the least distance between the two furthest (mda; Rousseeuw, 1985), or the least variance in the direction of the greatest (smea; Allouah et al., arXiv:2302.04787). The first in rank order of equals.",
	[]string{
		"Assumes m ≥ 2f + 1 and few ranks: all ways to leave out f are compared, and too many are refused.",
		"By examples subsets are chosen without it; the mean inside is by mass.",
		"Not against errors as small as the spread of honest ranks. These two come closest to what can be had at all.",
		"Differs (smea): Compares exact eigenvalues, a known library one step of power iteration from a random start.",
	},
}
