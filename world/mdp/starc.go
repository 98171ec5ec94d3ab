package mdp

import (
	"cmp"
	"math"
	"slices"

	"tributary/internal/base/solve"
)

// Canonical forms of a reward are equal for rewards that differ by potential shaping. They are
// flat, in the order of the tables.

// Advantages returns the advantage of each state and action under policy. This is STARC's canonical form VAL of the
// reward.
func (p Process) Advantages(policy [][]float64, gamma float64) []float64 {
	return p.shaped(p.Values(policy, gamma), gamma)
}

// shaped is the expected reward with a potential.
func (p Process) shaped(potential []float64, gamma float64) (out []float64) {
	for s := range potential {
		for _, q := range p.Q(s, potential, gamma) {
			out = append(out, q-potential[s])
		}
	}
	return out
}

// Shaped returns the process with potential-based reward shaping applied. If potential holds the state values of a
// policy, the rewards are STARC's canonical form VALPotential.
func (p Process) Shaped(potential []float64, gamma float64) Process {
	return Process{p.Transition, Table(p.States(), p.Actions(), func(s, a, next int) float64 {
		return p.Reward[s][a][next] + gamma*potential[next] - potential[s]
	})}
}

// Minimal returns the canonical form of the reward that has the smallest 2-norm among all its potential shapings,
// indexed by state and action.
func (p Process) Minimal(gamma float64) []float64 {
	var basis [][]float64 // orthogonal, of all shapings
	without := func(x []float64) []float64 {
		for _, b := range basis {
			k := solve.Dot(x, b) / solve.Dot(b, b)
			x = each(len(x), func(i int) float64 { return x[i] - k*b[i] })
		}
		return x
	}
	unrewarded, potential := Process{p.Transition, blank(p.States(), p.Actions()).Reward}, make([]float64, p.States())
	for s := range potential {
		potential[s] = 1
		basis = append(basis, without(unrewarded.shaped(potential, gamma)))
		potential[s] = 0
	}
	return without(p.shaped(potential, gamma))
}

// EPIC returns the EPIC canonical form of the reward under uniform distributions of states and actions. Its mean is 0,
// so the EPIC distance is half the [Distance] in the 2-norm.
func (p Process) EPIC(gamma float64) []float64 {
	means := each(p.States(), func(s int) float64 { return solve.Sum(slices.Concat(p.Reward[s]...)) / float64(p.States()*p.Actions()) })
	x, mean := slices.Concat(slices.Concat(p.Shaped(means, gamma).Reward...)...), solve.Sum(means)/float64(len(means))
	return each(len(x), func(i int) float64 { return x[i] - gamma*mean })
}

// Distance returns the STARC distance between two rewards in canonical form, in the p-norm; p may be infinite. It is 0
// for rewards that rank all policies in the same order, and 2 for opposite rewards.
//
// STARC, arXiv:2309.15257 (recalled).
func Distance(a, b []float64, p float64) float64 {
	na, nb := cmp.Or(length(a, p), 1), cmp.Or(length(b, p), 1)
	return length(each(len(a), func(i int) float64 { return a[i]/na - b[i]/nb }), p)
}

func length(x []float64, p float64) float64 {
	if math.IsInf(p, 1) {
		return max(slices.Max(x), -slices.Min(x))
	}
	return math.Pow(solve.Sum(each(len(x), func(i int) float64 { return math.Pow(math.Abs(x[i]), p) })), 1/p)
}
