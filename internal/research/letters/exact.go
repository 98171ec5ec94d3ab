package letters

import (
	"math"
	"slices"

	"tributary/internal/research/prefer"
)

// chain is the distribution of a policy's answers to one cue. Policy and reward see only the
// token before, so dynamic programming gives its expectations exactly.
type chain struct {
	*policy
	cue, limit int
}

// values returns, by the number of tokens written and the last of them, the expected sum of f
// over the moves still to come.
func (c chain) values(f func(move int) float64) [][vocabulary]float64 {
	v := make([][vocabulary]float64, c.limit+1)
	for t := c.limit - 1; t >= 0; t-- {
		for previous := range vocabulary {
			for token := range vocabulary {
				m := moveOf(c.cue, previous, token)
				v[t][previous] += c.p[m] * (f(m) + bit(token != end)*v[t+1][token])
			}
		}
	}
	return v
}

// expect is the expected sum of f over the moves of an answer.
func (c chain) expect(f func(move int) float64) float64 { return c.values(f)[0][end] }

// divergence is the KL divergence of the answers from those of another policy.
func (c chain) divergence(from *policy) float64 {
	return c.expect(func(m int) float64 { return c.logp[m] - from.logp[m] })
}

// stops returns the probability that an answer ends after the given number of letters, given its last letter.
func (c chain) stops(letters, last int) float64 {
	if letters == c.limit {
		return 1
	}
	return c.p[moveOf(c.cue, last, end)]
}

// tilted returns ln Σ p(answer)·exp(Σ bonus of its letters) over the answers with the given number of letters.
func (c chain) tilted(letters int, bonus func(move int) float64) float64 {
	const impossible = -1e300
	mass, terms := slices.Repeat([]float64{impossible}, vocabulary), make([]float64, vocabulary)
	mass[end] = 0
	for range letters {
		next := [vocabulary]float64{end: impossible}
		for letter := range alphabet {
			for previous := range terms {
				m := moveOf(c.cue, previous, letter)
				terms[previous] = mass[previous] + c.logp[m] + bonus(m)
			}
			next[letter] = prefer.Normalize(terms)
		}
		copy(mass, next[:])
	}
	for last := range mass {
		mass[last] += bit(letters < c.limit) * c.logp[moveOf(c.cue, last, end)]
	}
	return prefer.Normalize(mass)
}

// optimum is the greatest expected reward less beta times the divergence from c that any
// distribution of answers has. The reward of a letter may depend on how many the answer has.
func (c chain) optimum(beta float64, reward func(move, letters int) float64) float64 {
	byLength := make([]float64, c.limit+1)
	for n := range byLength {
		byLength[n] = c.tilted(n, func(m int) float64 { return reward(m, n) / beta })
	}
	return beta * prefer.Normalize(byLength)
}

// outcomes calls f with tallies and probabilities that add up to the distribution of tallies.
func (c chain) outcomes(t *truth, f func(of tally, p float64)) {
	side := c.limit + 2
	mass, next := make([][vocabulary]float64, side*side), make([][vocabulary]float64, side*side)
	mass[0][end] = 1
	for n := 0; n <= c.limit; n++ {
		for at := range mass {
			for last, p := range &mass[at] {
				if p == 0 {
					continue
				}
				f(tally{at / side, at % side, n}, p*c.stops(n, last))
				for letter := range alphabet {
					m := moveOf(c.cue, last, letter)
					d := &t.tallies[m%moves]
					next[at+d.good*side+d.bad][letter] += p * c.p[m]
				}
			}
		}
		mass, next = next, mass
		clear(next)
	}
}

// shares are the mean shares of an answer.
func (c chain) shares() (mean shares) {
	type prefix struct {
		p      float64
		counts shares // times p
	}
	now := [vocabulary]prefix{end: {p: 1}}
	for n := 1; n <= c.limit; n++ {
		var next [vocabulary]prefix
		for letter := range alphabet {
			to := &next[letter]
			for previous, from := range now {
				p := c.p[moveOf(c.cue, previous, letter)]
				to.p += p * from.p
				for class, x := range from.counts {
					to.counts[class] += p * x
				}
			}
			to.counts[letter%3] += to.p
			for class, x := range to.counts {
				mean[class] += x * c.stops(n, letter) / float64(n)
			}
		}
		now = next
	}
	return mean
}

// gap is the duality gap of c in the game of shares, in which each side pays beta times its
// divergence from the reference: twice what the best response gains. It is 0 at the equilibrium.
func (c chain) gap(reference chain, beta float64) float64 {
	mine := c.shares()
	response := reference.optimum(beta, func(m, letters int) float64 { return mine.edge(m%vocabulary%3) / float64(letters) })
	return math.Max(0, 2*(response+beta*c.divergence(reference.policy)))
}
