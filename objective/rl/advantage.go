package rl

// Trace holds consecutive steps of one environment. Terminated and Truncated hold 0 or 1 for each step.
type Trace struct {
	Rewards, Values []float64
	// Next holds the value of the observation that each step led to. Where an episode ended, that is its final
	// observation.
	Next                  []float64
	Terminated, Truncated []float64
}

// These constants select how [Trace.GAE] treats a step that reaches the time limit.
const (
	Bootstrap = "bootstrap" // the value of the final observation replaces the remaining rewards
	Mask      = "mask"      // the step's advantage is 0
	Brax      = "brax"      // like Mask, and advantages look one step ahead to the λ-returns
)

// GAE returns the generalised advantage estimates and the value targets.
//
// Schulman et al., arXiv:1506.02438.
func (t Trace) GAE(gamma, lambda float64, timeLimit string) (advantages, returns []float64) {
	n := len(t.Rewards)
	advantages, returns = make([]float64, n), make([]float64, n)
	later := 0.0
	for i := n - 1; i >= 0; i-- {
		discount := gamma * (1 - t.Terminated[i])
		delta := t.Rewards[i] + discount*t.Next[i] - t.Values[i]
		if t.Truncated[i] != 0 {
			if later = 0; timeLimit != Bootstrap {
				delta = 0
			}
		}
		sum := delta + discount*lambda*later
		if advantages[i], returns[i] = sum, sum+t.Values[i]; timeLimit == Brax {
			advantages[i] = delta + discount*later
		}
		later = sum
	}
	return advantages, returns
}

func (t Trace) cut(lo, hi int) Trace {
	return Trace{t.Rewards[lo:hi], t.Values[lo:hi], t.Next[lo:hi], t.Terminated[lo:hi], t.Truncated[lo:hi]}
}

// GroupAdvantages returns the rewards of a group minus their mean. If byStd is true, it also divides them by their
// standard deviation plus eps. A group of one uses the mean 0 and the deviation 1.
func GroupAdvantages(rewards []float64, byStd bool, eps float64) []float64 {
	mean, std := moments(rewards, 1)
	if len(rewards) == 1 {
		mean, std = 0, 1
	}
	out := make([]float64, len(rewards))
	for i, r := range rewards {
		if out[i] = r - mean; byStd {
			out[i] /= std + eps
		}
	}
	return out
}
