package letters

import (
	"tributary/internal/research/prefer"
	"tributary/objective"
	"tributary/tape"
	"tributary/world"
)

// batch is the games in view while their columns are derived.
type batch struct {
	*letters
	tape   *tape.Tape
	models *world.Models
	moves  []int // of all tokens
}

// Derive adds the logits, the tokens and the other columns that the loss needs for the rollout r to the batch to.
func (w *letters) Derive(to *objective.Batch, r *world.Rollout, m *world.Models) {
	w.meet(m)
	w.view(r)
	b := &batch{letters: w, tape: to.Tape(), models: m}
	to.Put("logits", b.logits(to.Get(objective.Scores)))
	b.putTokens(to)
	for _, c := range w.wanted {
		switch {
		case c.store == nil:
			to.Put(c.name, c.derive(b))
		case c.cols > 0:
			to.Put(c.name, to.Get(c.stored()))
		default:
			padded, out := to.Get(c.stored()).Data(), b.space(len(b.moves))
			b.each(func(g *game, i int) { out = append(out, padded[(g.first+i)*w.Steps:][:g.all[i].len()]...) })
			to.Put(c.name, b.tape.Column(out))
		}
	}
}

var lengths = byAnswer(func(_ *letters, a answer) float64 { return float64(a.len()) })

// putTokens adds the columns that every objective gets.
func (b *batch) putTokens(to *objective.Batch) {
	to.Put("len", lengths(b))
	n, at := int(to.Get("len").Sum().Float()), 0
	owners, states, tokens := b.space(n)[:n], b.space(n)[:n], b.space(n)[:n]
	b.moves = b.tape.Ints(n)
	b.each(func(g *game, i int) {
		a := g.all[i]
		cue, previous := a.cue(), end
		for t := range a.len() {
			token := a.token(t)
			owners[at], states[at], tokens[at] = float64(g.first+i), float64(stateOf(cue, previous)), float64(token)
			b.moves[at], previous = moveOf(cue, previous, token), token
			at++
		}
	})
	to.Put("answer", b.tape.Column(owners))
	to.Put("state", b.tape.Column(states))
	to.Put("token", b.tape.Column(tokens))
}

func (b *batch) logits(scores tape.Value) tape.Value {
	return scores.Add(b.tape.Matrix(1, vocabulary, prior[:]))
}

// space is room on the tape to append n numbers to.
func (b *batch) space(n int) []float64 { return b.tape.Full(n, 1, 0).Data()[:0] }

// each calls f for every answer.
func (b *batch) each(f func(g *game, i int)) {
	for k := range b.games {
		for i := range b.answers {
			f(&b.games[k], i)
		}
	}
}

// lookUp is each token's element of a table.
func (b *batch) lookUp(table []float64) tape.Value { return b.tape.Column(table).Gather(b.moves) }

func byPlace(f func(w *letters, g *game, i int) float64) func(*batch) tape.Value {
	return func(b *batch) tape.Value {
		out := b.space(len(b.games) * b.answers)
		b.each(func(g *game, i int) { out = append(out, f(b.letters, g, i)) })
		return b.tape.Column(out)
	}
}

func byAnswer(f func(w *letters, a answer) float64) func(*batch) tape.Value {
	return byPlace(func(w *letters, g *game, i int) float64 { return f(w, g.all[i]) })
}

func byToken(f func(w *letters, a answer, t int) float64) func(*batch) tape.Value {
	return func(b *batch) tape.Value {
		out := b.space(len(b.moves))
		b.each(func(g *game, i int) {
			for t := range g.all[i].len() {
				out = append(out, f(b.letters, g.all[i], t))
			}
		})
		return b.tape.Column(out)
	}
}

func byPair(f func(w *letters, g *game, p prefer.Pair) float64) func(*batch) tape.Value {
	return func(b *batch) tape.Value {
		out := b.space(len(b.games) * b.room)
		for k := range b.games {
			for _, p := range b.games[k].pairs {
				out = append(out, f(b.letters, &b.games[k], p))
			}
		}
		return b.tape.Column(out)
	}
}

// byExtra is f of the extra answers of the games that have a pair.
func (b *batch) byExtra(f func(g *game, i int) int) tape.Value {
	out := b.space(len(b.games) * b.answers)
	b.each(func(g *game, i int) {
		if i >= b.size && len(g.pairs) > 0 {
			out = append(out, float64(f(g, i-b.size)))
		}
	})
	return b.tape.Column(out)
}

// extras are the places of those answers.
func (b *batch) extras() tape.Value {
	return b.byExtra(func(g *game, i int) int { return g.first + b.size + i })
}

// duels has, for each answer, the probability that it beats each one of its group.
func (b *batch) duels() tape.Value {
	n := len(b.games) * b.answers
	out := b.space(n * b.size)
	b.each(func(g *game, i int) {
		for _, other := range g.group {
			out = append(out, b.prefers(g.all[i], other))
		}
	})
	return b.tape.Matrix(n, b.size, out)
}
