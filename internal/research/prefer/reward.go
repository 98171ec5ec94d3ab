package prefer

import (
	"math"
	"slices"
)

// Ensemble combines the rewards of several reward models into one.
//
// Coste et al., ICLR 2024.
type Ensemble struct {
	Rule     string  // "mean"; "wco", the minimum; or "uwo", the mean minus Penalty times the variance
	Penalty  float64 // used by "uwo"
	Unbiased bool    // divide the variance by n−1 instead of n
}

// Reward returns the combined reward of one response, given the reward from each member of the ensemble.
func (e Ensemble) Reward(members []float64) float64 {
	mean, squares := Moments(members)
	switch n := len(members); e.Rule {
	case "wco":
		return slices.Min(members)
	case "uwo":
		if e.Unbiased {
			n = max(1, n-1)
		}
		return mean - e.Penalty*squares/float64(n)
	}
	return mean
}

// BestOf returns the expected gold reward of best-of-n sampling, which draws n responses without replacement and keeps
// the one with the highest proxy reward. proxy and gold hold both rewards of each response.
func BestOf(n int, proxy, gold []float64) (expected float64) {
	missed := 1.0 // the chance that no better answer is among the n
	for place, i := range descending(proxy) {
		best := missed * min(1, float64(n)/float64(len(proxy)-place))
		expected, missed = expected+best*gold[i], missed-best
	}
	return expected
}

// Arena calibrates a reward model: it compares the scores of several language models' responses with the Elo ratings of
// these models.
//
// Zhu et al., 2025 (CHARM).
type Arena struct {
	Scores      [][]float64 // indexed by model, then by prompt
	Elo         []float64
	Temperature float64 // divides the difference of two scores in a comparison
}

// target is how often model i beats model j by their ratings.
func (a *Arena) target(i, j int) float64 { return Sigmoid((a.Elo[i] - a.Elo[j]) * math.Ln10 / 400) }

// Loss returns the mean squared difference between the win rates that the scores imply and those that the Elo ratings
// imply, after adding offsets[i] to the scores of model i. It also returns the gradient with respect to offsets.
func (a *Arena) Loss(offsets []float64) (loss float64, grad []float64) {
	grad = make([]float64, len(offsets))
	weight := 2 / float64(len(offsets)*len(offsets)) // j against i misses by as much
	for i := range offsets {
		for j := range i {
			var wins, slope float64
			for _, x := range a.Scores[i] {
				for _, y := range a.Scores[j] {
					p := Sigmoid((x + offsets[i] - y - offsets[j]) / a.Temperature)
					wins, slope = wins+p, slope+p*(1-p)
				}
			}
			duels := float64(len(a.Scores[i]) * len(a.Scores[j]))
			miss := wins/duels - a.target(i, j)
			g := 2 * weight * miss * slope / duels / a.Temperature
			loss, grad[i], grad[j] = loss+weight*miss*miss, grad[i]+g, grad[j]-g
		}
	}
	return loss, grad
}

// Offsets returns the score offset for each model that minimises [Arena.Loss]. It uses Rprop, because Adam, which the
// authors use, needs a different learning rate for each scale of scores.
func (a *Arena) Offsets() []float64 {
	offsets, steps := make([]float64, len(a.Elo)), slices.Repeat([]float64{a.Temperature}, len(a.Elo))
	for range 60 {
		_, grad := a.Loss(offsets)
		for i, g := range grad {
			if g*steps[i] < 0 {
				steps[i] *= 1.2
			} else {
				steps[i] *= -0.5
			}
			offsets[i] += steps[i]
		}
	}
	return offsets
}
