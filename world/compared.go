package world

import (
	"errors"
	"fmt"
	"slices"

	"tributary/internal/base/rng"
)

// comparisons returns the pairs of episodes that the moves compare, with the preferred episode first. An episode that
// is in no comparison is paired with itself, so that it is imitated but says nothing about preferences.
func comparisons(moves []Move) (pairs [][2][]Move, _ error) {
	episodes, names := map[string][]Move{}, []string{}
	for i, m := range moves {
		n := len(episodes[m.episode])
		if n == 0 {
			names = append(names, m.episode)
		} else if moves[i-1].episode != m.episode {
			return nil, fmt.Errorf("the rows of episode %q are not consecutive: give each episode a name of its own", m.episode)
		}
		episodes[m.episode] = moves[i-n : i+1]
	}
	seen, compared := map[[2]string]bool{}, map[string]bool{}
	for _, m := range moves {
		switch pair := [2]string{m.episode, m.preferredTo}; {
		case m.preferredTo == "" || seen[pair]:
		case episodes[m.preferredTo] == nil || m.preferredTo == m.episode:
			return nil, fmt.Errorf("episode %q is preferred to %q: want the name of another episode in this file", m.episode, m.preferredTo)
		default:
			seen[pair], compared[m.episode], compared[m.preferredTo] = true, true, true
			pairs = append(pairs, [2][]Move{episodes[m.episode], episodes[m.preferredTo]})
		}
	}
	if len(pairs) == 0 {
		return nil, errors.New("the column preferred_to is empty: in a row of the better episode, write the name of the worse one")
	}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return compared[name] }) {
		pairs = append(pairs, [2][]Move{episodes[name], episodes[name]})
	}
	return pairs, nil
}

// recallPairs fills each game of a rollout with a random comparison: evenly spaced moves of the preferred episode, and
// then as many of the other one.
func (w *games) recallPairs(r *Rollout, k rng.Key) {
	put, steps := w.writer(r, ""), w.setup.Steps
	for g := range w.setup.Games {
		for side, episode := range w.pairs[k.WithString("pair").IntN(uint64(g), len(w.pairs))] {
			offset := k.WithString("offset").IntN(uint64(g), len(episode))
			for t := range steps {
				put((2*g+side)*steps+t, &episode[(t*len(episode)+offset)/steps])
			}
		}
	}
}
