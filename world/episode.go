package world

import (
	"slices"

	"tributary/internal/rng"
)

// Episode is the moves of a game from its start to its end.
type Episode []Move

// Return is the sum of its rewards.
func (e Episode) Return() (sum float64) {
	for i := range e {
		sum += e[i].Reward
	}
	return sum
}

// Player is a world of games.
type Player interface {
	// Play returns n episodes, with the likeliest actions or with sampled ones.
	Play(m Model, n int, k rng.Key, greedy bool) []Episode
	// Film returns a picture after each move; nil if the game has none.
	Film(e Episode) [][]Stroke
}

// Play implements [Player].
func (w *games) Play(m Model, n int, k rng.Key, greedy bool) []Episode {
	all := make([]Episode, (n+w.Team-1)/w.Team*w.Team)
	w.newPlay(m, len(all), 1, k).finish(greedy, func(g int, m Move) {
		m.Observation, m.Next, m.state, m.logits = slices.Clone(m.Observation), slices.Clone(m.Next), slices.Clone(m.state), nil
		all[g] = append(all[g], m)
	})
	return all[:n]
}

// Film implements [Player].
func (w *games) Film(e Episode) (frames [][]Stroke) {
	if w.Draw == nil {
		return nil
	}
	for i := range e {
		frames = append(frames, w.Draw(e[i].state))
	}
	return frames
}
