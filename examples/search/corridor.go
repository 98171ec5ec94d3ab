package main

import (
	"math/rand/v2"

	"tributary/internal/research/decide"
	"tributary/tape"
)

// corridor is a row of cells, in the first of which the agent starts. An episode ends when the agent leaves: at the
// near end for a small reward, or at the far end for the reward 1.
type corridor struct {
	forward []int // for each cell, which of the two actions leads towards the far end
	small   float64
}

// An update learns from several walks. A walk has horizon moves, and starts a new episode whenever one ends.
const walks, horizon = 4, 6

func drawCorridor(random *rand.Rand) corridor {
	c := corridor{make([]int, 3+random.IntN(2)), 0.1 + 0.2*random.Float64()}
	for i := range c.forward {
		c.forward[i] = random.IntN(2)
	}
	return c
}

// move returns the result of an action. done is 1 if the episode ends.
func (c corridor) move(cell, action int) (next int, reward, done float64) {
	next = cell - 1
	if action == c.forward[cell] {
		next = cell + 1
	}
	switch next {
	case -1:
		return 0, c.small, 1
	case len(c.forward):
		return 0, 1, 1
	}
	return next, 0, 0
}

// rollout holds the moves of several walks, one walk after the other.
type rollout struct {
	cells, actions, next []int
	rewards, done        []float64
}

// walk samples a rollout from a policy, which has two probabilities for each cell.
func (c corridor) walk(policy []float64, random *rand.Rand) (r rollout) {
	for range walks {
		cell := 0
		for range horizon {
			action := decide.Hedge(policy[2*cell:][:2]).Choose(random.Float64())
			next, reward, done := c.move(cell, action)
			r = rollout{append(r.cells, cell), append(r.actions, action), append(r.next, next), append(r.rewards, reward), append(r.done, done)}
			cell = next
		}
	}
	return r
}

// logp returns the log-probability of each move under a table of logits.
func (r rollout) logp(logits tape.Value) tape.Value {
	return logits.LogSoftmax().Gather(r.cells).GatherCols(r.actions)
}

// expectedReturn returns the exact mean reward of an episode of at most horizon moves.
func (c corridor) expectedReturn(policy []float64) float64 {
	values := make([]float64, len(c.forward))
	for range horizon {
		earlier := make([]float64, len(values))
		for i, p := range policy {
			next, reward, done := c.move(i/2, i%2)
			earlier[i/2] += p * (reward + (1-done)*values[next])
		}
		values = earlier
	}
	return values[0]
}
