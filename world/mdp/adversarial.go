package mdp

import (
	"math"
	"slices"

	"tributary/internal/base/solve"
)

// Adversarial learns a policy for episodes of a fixed length that begin in state 0. Losses lie between 0 and 1, may
// change between episodes, and are seen only along the played path. Action values must be linear in known features.
//
// Dai, Luo, Wei and Zimmert, "Refined Regret for Adversarial MDPs with Linear Function Approximation",
// arXiv:2301.12942, algorithms 1 and 2, after the authors' talks. The authors average simulated episodes, and this
// learner takes exact expectations. The estimates' details, and the bonus's second term and dilation, are recalled.
type Adversarial struct {
	// Entropy selects algorithm 2: a softmax policy with magnitude-reduced estimates. Otherwise the regulariser is the
	// log barrier.
	Entropy bool
	// Rate is the step size η, Bonus is the weight β of exploration, and Ridge is the γ that is added to covariances.
	Rate, Bonus, Ridge float64

	process  Process
	features [][][]float64 // by state and action
	costs    [][][]float64 // sums of the estimated losses minus the bonuses, by step, state and action
}

// Visit is one step of a played episode.
type Visit struct {
	State, Action int
	Loss          float64
}

// NewAdversarial returns a learner with a uniform policy, and with the settings for the given number of episodes. It
// uses only the transitions of p. The features are indexed by state and action, and have a length of at most 1.
func NewAdversarial(p Process, features [][][]float64, horizon, episodes int) *Adversarial {
	rate := 1 / math.Sqrt(float64(episodes))
	l := &Adversarial{Rate: rate, Bonus: rate, Ridge: 1 / float64(episodes), process: p, features: features}
	l.costs = each(horizon, func(int) [][]float64 { return l.table(func(_, _ int) float64 { return 0 }) })
	return l
}

// Policy returns the probabilities of the actions in a state, at a step that is counted from 0.
func (l *Adversarial) Policy(step, state int) []float64 {
	costs := l.costs[step][state]
	least := slices.Min(costs)
	excess := each(len(costs), func(a int) float64 { return l.Rate * (costs[a] - least) })
	if l.Entropy {
		return softmax(each(len(excess), func(a int) float64 { return -excess[a] }))
	}
	return logBarrier(excess)
}

// logBarrier returns the distribution 1/(λ + cost), for costs whose minimum is 0. From λ = 1, Newton's method rises to
// the root without passing it.
func logBarrier(costs []float64) []float64 {
	for lambda := 1.0; ; {
		policy := each(len(costs), func(a int) float64 { return 1 / (lambda + costs[a]) })
		next := lambda + (total(policy)-1)/solve.Dot(policy, policy)
		if !(next > lambda) {
			return policy
		}
		lambda = next
	}
}

// Update learns from an episode of the current policy, which has one visit for each step.
func (l *Adversarial) Update(episode []Visit) {
	occupancy, dilation := l.occupancy(), 1+1/float64(len(l.costs))
	laterBonus, lossToGo := make([]float64, l.process.States()), 0.0
	for step, visit := range slices.Backward(episode) {
		lossToGo += visit.Loss
		policy := each(len(laterBonus), func(s int) []float64 { return l.Policy(step, s) })
		inverse := l.inverseCovariance(occupancy[step])
		norms := l.table(func(s, a int) float64 { return inverse.Quad(l.features[s][a]) })
		bonus := l.table(func(s, a int) float64 {
			return l.Bonus*(norms[s][a]+solve.Dot(policy[s], norms[s])) + dilation*solve.Dot(l.process.Transition[s][a], laterBonus)
		})
		l.costs[step] = l.table(func(s, a int) float64 {
			return l.costs[step][s][a] + l.estimate(inverse.Times(l.features[s][a]), visit, lossToGo, occupancy[step]) - bonus[s][a]
		})
		laterBonus = each(len(bonus), func(s int) float64 { return solve.Dot(policy[s], bonus[s]) })
	}
}

// estimate returns the estimated value of the action whose features, times the inverse covariance, are direction.
// Algorithm 2 replaces the negative part by its expectation, which keeps the mean and bounds the estimate from below.
func (l *Adversarial) estimate(direction []float64, visit Visit, lossToGo float64, occupancy [][]float64) float64 {
	weight := solve.Dot(direction, l.features[visit.State][visit.Action])
	if !l.Entropy {
		return weight * lossToGo
	}
	expected := l.mean(occupancy, func(features []float64) float64 { return min(solve.Dot(direction, features), 0) })
	return weight*lossToGo + float64(len(l.costs))*(expected-min(weight, 0))
}

// occupancy returns the probability with which the current policy visits each step, state and action.
func (l *Adversarial) occupancy() (steps [][][]float64) {
	reached := make([]float64, l.process.States())
	reached[0] = 1
	for step := range l.costs {
		visits := l.table(func(s, a int) float64 { return reached[s] * l.Policy(step, s)[a] })
		steps = append(steps, visits)
		clear(reached)
		for s := range visits {
			for a, share := range visits[s] {
				for next, chance := range l.process.Transition[s][a] {
					reached[next] += share * chance
				}
			}
		}
	}
	return steps
}

// inverseCovariance returns (Ridge·I + E[φ·φᵀ])⁻¹ for the features φ of one step.
func (l *Adversarial) inverseCovariance(occupancy [][]float64) solve.Matrix {
	size := len(l.features[0][0])
	covariance, identity := solve.NewMatrix(size), solve.NewMatrix(size)
	for i := range size {
		for j := range size {
			covariance[i][j] = l.mean(occupancy, func(features []float64) float64 { return features[i] * features[j] })
		}
		covariance[i][i] += l.Ridge
		identity[i][i] = 1
	}
	return each(size, func(i int) []float64 { return solve.PseudoInverse(covariance, identity[i], 0) })
}

// mean returns the expectation of f over the features of one step.
func (l *Adversarial) mean(occupancy [][]float64, f func(features []float64) float64) (mean float64) {
	for s := range occupancy {
		for a, share := range occupancy[s] {
			mean += share * f(l.features[s][a])
		}
	}
	return mean
}

// table returns the values of f by state and action.
func (l *Adversarial) table(f func(s, a int) float64) [][]float64 {
	return each(l.process.States(), func(s int) []float64 {
		return each(l.process.Actions(), func(a int) float64 { return f(s, a) })
	})
}
