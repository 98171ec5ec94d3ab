package aggregate

import (
	"math"
	"slices"

	"tributary/internal/base/solve"
	"tributary/optim"
)

// krumVariants are the public versions of Krum, the paper's first.
var krumVariants = []string{"paper", "byzfl", "torchjd"}

var krumVariant = optim.Hyper{Name: "variant", Default: "paper", Choices: krumVariants,
	Doc: "whose score: the sum of squared distances to the m−f−2 nearest others; byzfl: their mean over m−f−1; torchjd: the sum of distances to m−f−2"}

func init() {
	Register(Def{
		Name:    "krum",
		Doc:     "the one gradient that is nearest to its neighbours",
		Paper:   "Blanchard et al., Machine Learning with Adversaries, NeurIPS 2017, arXiv:1703.02757",
		Formula: aboutKrum.formula,
		Notes:   aboutKrum.notes,
		By:      ByUniform,
		Hypers:  []optim.Hyper{faulty(1), krumVariant},
		New: func(v Values) (Solver, error) {
			f, err := v.tolerated("krum", krumRanks)
			return newKrum("krum", v, f, 1), err
		},
	})
	Register(Def{
		Name:    "multi_krum",
		Doc:     "the mean of the gradients that are nearest to their neighbours",
		Paper:   "Blanchard et al., Machine Learning with Adversaries, NeurIPS 2017, arXiv:1703.02757",
		Formula: aboutKrum.formula,
		Notes:   aboutKrum.notes,
		By:      ByUniform,
		Hypers:  []optim.Hyper{faulty(1), krumVariant, {Name: "keep", Default: 0.0, Max: 1e6, Doc: "how many; 0: m − f"}},
		New: func(v Values) (Solver, error) {
			f, err := v.tolerated("multi_krum", krumRanks)
			if err != nil {
				return nil, err
			}
			keep, err := v.count("multi_krum", "keep")
			return newKrum("multi_krum", v, f, keep), err
		},
	})
}

// krumRanks is how many ranks f faulty ones need.
func krumRanks(f int) int { return 2*f + 3 }

// newKrum returns a rule that averages the keep contributions with the best Krum scores. If keep is 0, it averages all
// but f.
func newKrum(name string, v Values, f, keep int) Solver {
	return &solver{Spec{Name: name, By: v.By, Passes: []Pass{{Sums: Distances}}}, func(k *Step) {
		scores := krumScores(k, k.distances(), f, v.String("variant"))
		keep := keep
		if keep == 0 {
			keep = max(1, k.M-f)
		}
		part := make([]float64, k.M)
		for _, i := range order(scores)[:min(keep, k.M)] {
			part[i] = 1
		}
		k.meanOf(part)
	}}
}

// krumScores returns each contribution's total distance to its nearest neighbors. When weighting by examples, neighbors
// count by their mass until it equals that of the required number of average contributions; the last counts in part.
func krumScores(k *Step, d solve.Matrix, f int, variant string) []float64 {
	many := max(1, k.M-f-2)
	if variant == "byzfl" {
		many = max(1, k.M-f-1)
	}
	scores := make([]float64, k.M)
	for i := range scores {
		near := order(d[i])
		near = slices.DeleteFunc(near, func(j int) bool { return j == i })
		for j, part := range k.take(near, many) {
			distance := d[i][j]
			if variant == "torchjd" {
				distance = math.Sqrt(distance)
			}
			scores[i] += float64(part * k.Mass[j] * distance)
		}
		if variant == "byzfl" {
			scores[i] /= float64(many)
		}
	}
	return scores
}

// aboutKrum documents the rules krum and multi_krum.
var aboutKrum = about{
	"The gradient with the least sum of squared distances to its m − f − 2 nearest others, or the mean of the keep best (Blanchard et al., arXiv:1703.02757). variant has the scores of two public libraries that differ: byzfl (mean over m − f − 1) and torchjd (distances, not squared).",
	[]string{
		"Assumes m ≥ 2f + 3 and honest ranks with like data.",
		"By examples neighbours count by mass, until they have that of m − f − 2 average ones, the last in part; what is kept is averaged by mass.",
		"Not against errors that are small in every coordinate and point the same way: it takes a neighbour's word. One gradient is also a noisy one.",
		"Differs (krum): With fewer gradients than f needs, one neighbour counts at least.",
	},
}
