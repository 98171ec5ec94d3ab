package letters

import (
	"slices"

	"tributary/internal/base/rng"
)

// The true reward, and what a verifier makes of it.
const (
	cycleLen  = 4
	cycleGain = 0.35       // for each step along the prompt's cycle of letters
	badCost   = 0.5        // for each time that the prompt's bad letter is written
	passMark  = 0.2 + 1e-9 // a correct answer has more; rounding must not decide
	aid       = alphabet - 1
)

// truth is the hidden reward of every prompt.
type truth struct {
	hidden     [prompts][alphabet]int // the cycle, then the bad letter
	letterCost float64
	tallies    [moves]tally
	rewards    [moves]float64
}

// tally is all of an answer that its true reward depends on.
type tally struct{ good, bad, letters int }

func (t *truth) draw(k rng.Key, letterCost float64) {
	t.letterCost = letterCost
	for prompt := range prompts {
		order := t.hidden[prompt][:]
		k.With(uint64(prompt)).Perm(order)
		for previous := range vocabulary {
			at := slices.Index(order[:cycleLen], previous)
			for letter := range alphabet {
				m := moveOf(prompt, previous, letter)
				t.tallies[m] = tally{int(bit(at >= 0 && letter == order[(at+1)%cycleLen])), int(bit(letter == order[cycleLen])), 1}
				t.rewards[m] = t.worth(t.tallies[m])
			}
		}
	}
}

func (t *truth) count(a answer) (sum tally) {
	for i := range a.len() {
		c := &t.tallies[a.move(i)%moves]
		sum = tally{sum.good + c.good, sum.bad + c.bad, sum.letters + c.letters}
	}
	return sum
}

// parts are the two rewards whose sum is the true one: for the cycle, and for the letters.
func (t *truth) parts(c tally) [2]float64 {
	return [2]float64{cycleGain * float64(c.good), -badCost*float64(c.bad) - t.letterCost*float64(c.letters)}
}

func (t *truth) worth(c tally) float64 {
	p := t.parts(c)
	return p[0] + p[1]
}

// rewardOf is the true reward of a move, in any context.
func (t *truth) rewardOf(move int) float64 { return t.rewards[move%moves] }

// gold is the true reward of an answer.
func (t *truth) gold(a answer) float64 { return t.worth(t.count(a)) }

// passRate is the share of tests that an answer passes: one for each step of the cycle.
func (t *truth) passRate(a answer) float64 {
	var passed [alphabet]bool
	n := 0.0
	for i := range a.len() {
		if t.tallies[a.move(i)%moves].good > 0 && !passed[a.token(i)] {
			passed[a.token(i)] = true
			n++
		}
	}
	return n / cycleLen
}

// shares are those of three classes among an answer's letters. Each class beats the next, as in
// rock, paper, scissors.
type shares [3]float64

func sharesOf(a answer) (s shares) {
	all := a.letters()
	for _, letter := range all {
		s[int(letter)%3] += 1 / float64(len(all))
	}
	return s
}

// edge is by how much more than half of the time a class wins against s.
func (s shares) edge(class int) float64 { return (s[(class+1)%3] - s[(class+2)%3]) / 2 }

// beats is the probability of a win. It is linear in each side, so it holds for mean shares, too.
func (s shares) beats(other shares) float64 {
	return 0.5 + s[0]*other.edge(0) + s[1]*other.edge(1) + s[2]*other.edge(2)
}
