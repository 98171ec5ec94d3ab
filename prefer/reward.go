package prefer

import (
	"math"
	"slices"
)

// Ensemble makes one reward of those of several reward models.
//
// Coste et al., ICLR 2024.
type Ensemble struct {
	Rule     string  // "mean"; "wco", the least; or "uwo", the mean less Penalty times the variance
	Penalty  float64 // of "uwo"
	Unbiased bool    // the variance divides by one less than there are members
}

// Reward combines the members' rewards of one answer.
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

// BestOf is the expected gold reward of the answer with the best proxy reward among n, drawn
// without replacement from those given.
func BestOf(n int, proxy, gold []float64) (expected float64) {
	missed := 1.0 // the chance that no better answer is among the n
	for place, i := range descending(proxy) {
		best := missed * min(1, float64(n)/float64(len(proxy)-place))
		expected, missed = expected+best*gold[i], missed-best
	}
	return expected
}

// Arena holds a reward model's scores of several models' answers against the models' ratings.
//
// Zhu et al., 2025 (CHARM).
type Arena struct {
	Scores      [][]float64 // by model and prompt
	Elo         []float64
	Temperature float64 // of a comparison of two scores
}

// target is how often model i beats model j by their ratings.
func (a *Arena) target(i, j int) float64 { return Sigmoid((a.Elo[i] - a.Elo[j]) * math.Ln10 / 400) }

// Loss is the mean squared difference between the win rates by score, with an offset for each
// model, and those by rating. It returns the gradient by the offsets, too.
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

// Offsets minimises [Arena.Loss] by steps along the signs of the gradient, which grow while a sign
// lasts (Rprop). The authors take Adam, which needs a rate for each scale of scores.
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

// Mismatch is by how much the scores favour model i over model j, from −1 to 1.
func (a *Arena) Mismatch(i, j int) float64 {
	wins, target := 0.0, a.target(i, j)
	for prompt, x := range a.Scores[i] {
		if x > a.Scores[j][prompt] {
			wins++
		}
	}
	return (wins/float64(len(a.Scores[i])) - target) / max(target, 1-target)
}
