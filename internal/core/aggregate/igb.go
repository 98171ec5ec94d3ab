package aggregate

import (
	"tributary/optim"
)

func init() {
	Register(Def{
		Name:    "igb",
		Doc:     "improvable-gap balancing: losses that have fallen least since the start weigh most",
		Paper:   "Dai, Fei and Lu, Improvable Gap Balancing, UAI 2023, arXiv:2307.15429 (IGBv1)",
		Formula: "Losses count by their logarithm, times m·softmax(lossᵢ/baseᵢ), where the base is the mean loss in steps base_from to base_from + base_steps − 1 (Dai, Fei and Lu, arXiv:2307.15429, IGBv1).",
		Notes: []string{
			"Assumes losses above 0. Others get no weight, and those below 10⁻⁶ the weight of 10⁻⁶.",
			"Not against a loss that cannot fall, which gains weight for ever.",
			"Differs: Counts steps where the paper has epochs. Its second version, which learns the weights by reinforcement, is the script examples/pytorch/igb.py.",
		},
		Hypers: []optim.Hyper{
			{Name: "base_from", Default: 1.0, Min: 1, Max: 1e15, Doc: "the step from which on base losses are taken"},
			{Name: "base_steps", Default: 100.0, Min: 1, Max: 1e15, Doc: "over how many steps: an epoch, in the paper"},
		},
		New: func(v Values) (Solver, error) {
			from, steps := v.Float("base_from"), v.Float("base_steps")
			return &solver{Spec{Name: "igb", NeedsLoss: true, State: 2 * v.Ranks, Once: true}, func(k *Step) { igb(k, from, steps) }}, nil
		},
	})
}

// igb weighs the logarithm of loss i by m·softmax(lossᵢ/baseᵢ), and by 1 until there
// are base losses, which are means over the first steps: its gradient therefore
// by that over lossᵢ. The state has, by rank, the sum of the losses and how many.
func igb(k *Step, from, steps float64) {
	ranks := len(k.State) / 2
	ratio, known := make([]float64, k.M), float64(k.T) >= from+steps
	for i := range k.M {
		loss, rank := k.Rows[i].Loss, k.Rows[i].Rank
		if t := float64(k.T); t >= from && t < from+steps {
			k.Next[rank] += loss
			k.Next[ranks+rank]++
		}
		sum, n := k.State[rank], k.State[ranks+rank]
		if known = known && n > 0 && sum > 0; known {
			ratio[i] = loss / (sum / n)
		}
	}
	w := softmax(make([]float64, k.M))
	if known {
		w = softmax(ratio)
	}
	for i := range k.M {
		if loss := k.Rows[i].Loss; loss > 0 { // others have no logarithm
			k.Weights[i] = float64(k.M) * w[i] / max(loss, igbLeast)
		}
	}
}

// igbLeast is the least loss whose logarithm is followed: that of smaller ones rises
// without bound.
const igbLeast = 1e-6
