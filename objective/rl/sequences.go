package rl

import (
	"errors"
	"fmt"
	"slices"

	"tributary/objective"
)

// What objectives have in common whose batches are whole games, each of Shape.Steps rows.

func gameOf(b *batch, rows int) []int {
	of := b.Tape().Ints(rows)
	for i := range of {
		of[i] = i / b.Shape.Steps
	}
	return of
}

// perGame sums the rows of each game.
func perGame(b *batch, x value) value { return x.Scatter(gameOf(b, x.Rows()), x.Rows()/b.Shape.Steps) }

// perMove repeats the row of each game for its moves.
func perMove(b *batch, x value) value { return x.Gather(gameOf(b, x.Rows()*b.Shape.Steps)) }

// continues is 1 where the next row belongs to the same episode.
func continues(b *batch) value {
	c := not(b.Get("terminated")).Mul(not(b.Get("truncated")))
	for i := b.Shape.Steps - 1; i < c.Rows(); i += b.Shape.Steps {
		c.Data()[i] = 0
	}
	return c.Detach()
}

// backwardSum is y with y[t] = x[t] + c[t]·y[t+1], where c is 0 at the end of each game. Each
// pass doubles how far a row sees, so the tape grows with the logarithm of the steps.
func backwardSum(b *batch, x, c value) value {
	for reach := 1; reach < b.Shape.Steps; reach *= 2 {
		later := b.Tape().Ints(x.Rows())
		for i := range later {
			later[i] = min(i+reach, len(later)-1)
		}
		x, c = x.Add(c.Mul(x.Gather(later))), c.Mul(c.Gather(later))
	}
	return x
}

// wholeEpisodes says why a game of a rollout is not one episode, or why groups are too small.
func wholeEpisodes(s objective.Shape, groups bool) error {
	switch {
	case s.Horizon == 0:
		return errors.New("needs episodes of one length: try world.name=tours or corridor")
	case s.Steps != s.Horizon:
		return fmt.Errorf("needs whole episodes, and a rollout has %d steps: want world.steps=%d", s.Steps, s.Horizon)
	case groups && s.Group < 2:
		return errors.New("compares the games of a group, and a group has one: want world.hyper.group of 2 or more")
	}
	return nil
}

// groupAdvantages are those of each game's return within its group.
func groupAdvantages(b *batch, byStd bool) value {
	var all []float64
	for group := range slices.Chunk(perGame(b, b.Get("rewards")).Data(), b.Shape.Group) {
		all = append(all, GroupAdvantages(group, byStd, 1e-6)...)
	}
	return b.Tape().Column(all)
}
