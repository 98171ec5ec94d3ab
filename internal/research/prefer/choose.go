package prefer

import (
	"math"
	"slices"
)

// Accept selects n candidates by rejection sampling, or all if there are fewer, and returns their indexes. They are
// distributed as if drawn from the optimal policy for the rewards at the temperature beta. uniform returns random
// numbers in [0, 1).
//
// Liu et al., ICLR 2024 (RSO), Algorithm 1.
func Accept(rewards []float64, beta float64, n int, uniform func() float64) (accepted []int) {
	n = min(n, len(rewards))
	taken := make([]bool, len(rewards))
	for _, best := range descending(rewards) {
		if taken[best] {
			continue
		}
		for i, r := range rewards {
			if len(accepted) == n {
				return accepted
			}
			if !taken[i] && uniform() < math.Exp((r-rewards[best])/beta) {
				accepted, taken[i] = append(accepted, i), true
			}
		}
	}
	return accepted
}

// PassPairs builds preference pairs from the test pass rates of responses. Each response with a rate of at least high
// is chosen over every response whose rate is above 0 and lower by at least gap.
//
// Zeng et al., 2025 (AceCoder).
func PassPairs(rates []float64, high, gap float64) (pairs []Pair) {
	order := descending(rates)
	for at, i := range order {
		for _, j := range slices.Backward(order[at+1:]) {
			if rates[i] >= high && rates[i]-rates[j] >= gap && rates[j] > 0 {
				pairs = append(pairs, Pair{i, j})
			}
		}
	}
	return pairs
}

// Extremes returns the pair of the responses with the highest and the lowest score. It reports whether their
// Bradley-Terry probabilities of beating each other differ by more than threshold.
//
// Liang et al., arXiv:2406.04314.
func Extremes(scores []float64, threshold float64) (Pair, bool) {
	best, worst := slices.Max(scores), slices.Min(scores)
	if math.IsNaN(best) {
		return Pair{}, false
	}
	return Pair{slices.Index(scores, best), slices.Index(scores, worst)}, 2*Sigmoid(best-worst)-1 > threshold
}

// Instructive returns the fraction of correct responses to a prompt, given 0 or 1 for each, and reports whether it is
// in [low, high]. Prompts that are always or never solved give no learning signal.
//
// Chen et al., arXiv:2505.13261.
func Instructive(correct []float64, low, high float64) (share float64, keep bool) {
	share, _ = Moments(correct)
	return share, low <= share && share <= high
}

// Targets returns the target value of each reward to write into a prompt, rounded to one decimal, given a preference
// weight for each reward. rewards[k] holds the values of reward k in the data. form is "l2", "linear" or "linf".
//
// Yang et al., ICML 2024 (Rewards-in-Context).
func Targets(rewards [][]float64, preference []float64, form string) []float64 {
	norm := 0.0
	for _, p := range preference {
		norm = math.Hypot(norm, p)
	}
	targets := make([]float64, len(preference))
	for k, p := range preference {
		switch {
		case form == "l2":
			p /= norm
		case form == "linf" && p == slices.Max(preference):
			p = 1
		case form == "linf":
			p = min(1, float64(len(preference))*p)
		}
		lo, hi := slices.Min(rewards[k]), slices.Max(rewards[k])
		targets[k] = math.RoundToEven(10*(lo+p*(hi-lo))) / 10
	}
	return targets
}
