package world

import (
	"slices"

	"tributary/internal/base/rng"
)

// Episode is the sequence of transitions from an environment's start to its end.
type Episode []Move

// Return returns the undiscounted sum of the episode's rewards.
func (e Episode) Return() (sum float64) {
	for i := range e {
		sum += e[i].Reward
	}
	return sum
}

// Player is implemented by environments that can run and render whole episodes.
type Player interface {
	// Play runs n episodes with the policy m. It takes the most likely actions if greedy is true, and samples them
	// otherwise.
	Play(m Model, n int, k rng.Key, greedy bool) []Episode
	// Film returns one frame for each transition of e, or nil if the environment cannot be drawn.
	Film(e Episode) [][]Stroke
}

// Play plays games with the model m and returns n episodes. If greedy is set, it takes the best-scored actions instead
// of sampling them.
func (w *games) Play(m Model, n int, k rng.Key, greedy bool) []Episode {
	all := make([]Episode, (n+w.Team-1)/w.Team*w.Team)
	w.newPlay(m, len(all), 1, k).finish(greedy, func(g int, m Move) {
		m.Observation, m.Next, m.state, m.logits = slices.Clone(m.Observation), slices.Clone(m.Next), slices.Clone(m.state), nil
		all[g] = append(all[g], m)
	})
	return all[:n]
}

// Film returns one drawing for each move of the episode, or nil if the game cannot be drawn.
func (w *games) Film(e Episode) (frames [][]Stroke) {
	if w.Draw == nil {
		return nil
	}
	for i := range e {
		frames = append(frames, w.Draw(e[i].state))
	}
	return frames
}
