package mdp

// Turn is one step of a played episode, with its reward. The state of the next turn is the state that it has led to.
type Turn struct {
	State, Action int
	Reward        float64
}

// experience holds the totals of played episodes, by step, state and action.
type experience [][][]tally

// tally holds the totals of one action in one state at one step.
type tally struct {
	visits, rewards float64
	next            []float64 // counts of the next states, without the visits that ended an episode
}

func newExperience(states, actions, horizon int) experience {
	return byStep(states, actions, horizon, func(_, _, _ int) tally { return tally{next: make([]float64, states)} })
}

func (e experience) add(episode []Turn) {
	for step, turn := range episode {
		t := &e[step][turn.State][turn.Action]
		t.visits++
		t.rewards += turn.Reward
		if step+1 < len(episode) {
			t.next[episode[step+1].State]++
		}
	}
}

// byStep returns the values of f by step, state and action.
func byStep[T any](states, actions, horizon int, f func(step, s, a int) T) [][][]T {
	return each(horizon, func(step int) [][]T {
		return each(states, func(s int) []T { return each(actions, func(a int) T { return f(step, s, a) }) })
	})
}
