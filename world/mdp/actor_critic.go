package mdp

import (
	"math"
	"slices"

	"tributary/internal/base/solve"
)

// ActorCritic learns a policy for episodes of a fixed length, with rewards from 0 to 1. Its critic is an optimistic
// table that is rarely refitted. Its actor takes a step of mirror ascent after each episode, and restarts at each refit.
//
// Tan, Fan and Wei, "Actor-Critics Can Achieve Optimal Sample Efficiency", arXiv:2505.03710, for tables. The bonus is
// that of LSVI-UCB, as in the authors' experiment. Their form for general function classes is not computable.
type ActorCritic struct {
	// Rate is the actor's step size. For T episodes of H steps and d pairs of state and action, the paper's is of the
	// order √(d·ln T·ln actions/(H·T)).
	Rate float64
	// Bonus is the optimism: a pair that was seen n times gains Bonus/√(1 + n). With offline data it may be 0.
	Bonus float64
	// Tolerance selects when the critic is refitted. If it is positive, that happens when a step's squared error exceeds
	// its least possible value by Tolerance, which is 5H²β in the paper. Otherwise it happens when a step's product of
	// all 1 + n has doubled.
	Tolerance float64

	steps    []stepTable
	episodes int // since the last refit
	switches int
}

// stepTable holds the data and the critic of one step of the episodes, by state and action.
type stepTable struct {
	visits, rewards, critic [][]float64
	next                    [][][]float64 // counts of the next states
	growth                  float64       // factor by which the product of all 1 + visits has grown since the last refit
}

// NewActorCritic returns a learner with a uniform policy, for episodes of horizon steps. Set its fields before use.
func NewActorCritic(states, actions, horizon int) *ActorCritic {
	zeros := func() [][]float64 { return each(states, func(int) []float64 { return make([]float64, actions) }) }
	return &ActorCritic{steps: each(horizon, func(int) stepTable {
		return stepTable{visits: zeros(), rewards: zeros(), critic: zeros(), next: blank(states, actions).Transition, growth: 1}
	})}
}

// Policy returns the probabilities of the actions in a state, at a step that is counted from 0.
func (l *ActorCritic) Policy(step, state int) []float64 {
	values := l.steps[step].critic[state]
	top := slices.Max(values)
	return softmax(each(len(values), func(a int) float64 { return float64(l.episodes) * l.Rate * (values[a] - top) }))
}

// Observe stores a transition. It may come from the learner's own episode or from offline data.
func (l *ActorCritic) Observe(step, state, action int, reward float64, next int) {
	t := &l.steps[step]
	t.growth *= 1 + 1/(1+t.visits[state][action])
	t.visits[state][action]++
	t.rewards[state][action] += reward
	t.next[state][action][next]++
}

// EndEpisode refits the critic if it is out of date, and updates the actor.
func (l *ActorCritic) EndEpisode() {
	if l.switches == 0 || l.outdated() {
		l.refit()
	}
	l.episodes++
}

// Switches returns how often the critic has been fitted.
func (l *ActorCritic) Switches() int { return l.switches }

func (l *ActorCritic) outdated() bool {
	for h, t := range l.steps {
		if l.Tolerance > 0 && l.excessError(h) >= l.Tolerance || l.Tolerance <= 0 && t.growth >= 2 {
			return true
		}
	}
	return false
}

// targets returns the sums of the regression targets of step h, by state and action.
func (l *ActorCritic) targets(h int) [][]float64 {
	t := &l.steps[h]
	later := make([]float64, len(t.visits))
	if h+1 < len(l.steps) {
		later = each(len(later), func(s int) float64 { return slices.Max(l.steps[h+1].critic[s]) })
	}
	return each(len(later), func(s int) []float64 {
		return each(len(t.visits[s]), func(a int) float64 { return t.rewards[s][a] + solve.Dot(t.next[s][a], later) })
	})
}

// excessError returns by how much the critic's squared error at step h exceeds that of the mean targets.
func (l *ActorCritic) excessError(h int) (excess float64) {
	t := &l.steps[h]
	for s, sums := range l.targets(h) {
		for a, sum := range sums {
			if n := t.visits[s][a]; n > 0 {
				miss := t.critic[s][a] - sum/n
				excess += n * miss * miss
			}
		}
	}
	return excess
}

func (l *ActorCritic) refit() {
	for h := len(l.steps) - 1; h >= 0; h-- {
		t := &l.steps[h]
		for s, sums := range l.targets(h) {
			for a, sum := range sums {
				n := 1 + t.visits[s][a]
				t.critic[s][a] = min(sum/n+l.Bonus/math.Sqrt(n), float64(len(l.steps)-h))
			}
		}
		t.growth = 1
	}
	l.episodes = 0
	l.switches++
}

// Regret returns by how much the expected return of the learner's policy in p, from the state start, is below the best.
func (l *ActorCritic) Regret(p Process, start int) float64 {
	best, own := make([]float64, p.States()), make([]float64, p.States())
	for h := len(l.steps) - 1; h >= 0; h-- {
		best = each(len(best), func(s int) float64 { return slices.Max(p.Q(s, best, 1)) })
		own = each(len(own), func(s int) float64 { return solve.Dot(l.Policy(h, s), p.Q(s, own, 1)) })
	}
	return best[start] - own[start]
}
