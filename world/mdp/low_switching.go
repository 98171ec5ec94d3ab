package mdp

import (
	"math"
	"math/rand/v2"
	"slices"

	"tributary/internal/base/solve"
)

// LowSwitching learns a policy for episodes of a limited length. It keeps visits with a probability that is their
// sensitivity, and computes a new policy only after an episode of which it has kept a visit.
//
// This is our own reading of the abstract of Li, Wang, Cheng and Yang, "Low-Switching Policy Gradient with Exploration
// via Online Sensitivity Sampling", arXiv:2306.09554, and claims none of its bounds. The rule for keeping a visit is
// recalled. The constants, the critic and the restriction to tables are ours.
type LowSwitching struct {
	// Bonus is the weight of exploration. It starts at 1.
	Bonus float64

	seen     experience
	kept     [][][]float64 // unbiased estimates of the numbers of visits, by step, state and action
	logits   [][][]float64 // of the policy, in the same order
	switches int
}

// policyGradientSteps is the number of steps of the natural policy gradient that make a new policy.
const policyGradientSteps = 50

// NewLowSwitching returns a learner with a uniform policy, for episodes of at most horizon steps.
func NewLowSwitching(states, actions, horizon int) *LowSwitching {
	zero := func(_, _, _ int) float64 { return 0 }
	return &LowSwitching{
		Bonus:  1,
		seen:   newExperience(states, actions, horizon),
		kept:   byStep(states, actions, horizon, zero),
		logits: byStep(states, actions, horizon, zero),
	}
}

// Policy returns the probabilities of the actions in a state, at a step that is counted from 0.
func (l *LowSwitching) Policy(step, state int) []float64 {
	logits := l.logits[step][state]
	top := slices.Max(logits)
	return softmax(each(len(logits), func(a int) float64 { return logits[a] - top }))
}

// Switches returns how often a new policy has been computed.
func (l *LowSwitching) Switches() int { return l.switches }

// Update learns from an episode. The generator decides which visits are kept.
func (l *LowSwitching) Update(episode []Turn, random *rand.Rand) {
	l.seen.add(episode)
	changed := false
	for step, turn := range episode {
		kept := &l.kept[step][turn.State][turn.Action]
		if random.Float64() < 1/(1+*kept) {
			*kept += 1 + *kept
			changed = true
		}
	}
	if !changed {
		return
	}
	for _, logits := range slices.Concat(l.logits...) {
		clear(logits)
	}
	for range policyGradientSteps {
		l.improve()
	}
	l.switches++
}

// improve makes one step of the natural policy gradient, on the mean transitions and the mean rewards plus the bonus.
func (l *LowSwitching) improve() {
	later := make([]float64, len(l.seen[0]))
	for step, states := range slices.Backward(l.seen) {
		values := make([]float64, len(states))
		for s, actions := range states {
			policy := l.Policy(step, s)
			for a, t := range actions {
				q := (t.rewards+solve.Dot(t.next, later))/max(t.visits, 1) + l.Bonus*widthBonus(l.kept[step][s][a])
				values[s] += policy[a] * q
				l.logits[step][s][a] += q
			}
		}
		later = values
	}
}

// widthBonus returns the bonus of an action whose kept visits have the given weight.
func widthBonus(kept float64) float64 {
	width := 1 / math.Sqrt(1+kept)
	if width >= 0.5 {
		return 1
	}
	return 0.1 * width
}
