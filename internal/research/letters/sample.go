package letters

import (
	"fmt"
	"math/bits"
	"slices"

	"tributary/internal/base/rng"
	"tributary/internal/research/prefer"
	"tributary/world"
)

// The columns that every rollout stores.
const (
	storedAnswers = "letters.answers"
	storedPairs   = "letters.pairs" // how many there are, then two places for each
)

// game is a view of one unit of a rollout.
type game struct {
	all          []answer // group, then extra
	group, extra []answer
	pairs        []prefer.Pair
	first        int // place of the first answer in the rollout
}

// view returns the games of r. They last until the next call.
func (w *letters) view(r *world.Rollout) []game {
	w.games = slices.Grow(w.games[:0], r.Units)[:r.Units]
	answers, pairs := r.Column(storedAnswers), r.Column(storedPairs)
	for i := range w.games {
		g := &w.games[i]
		g.all, g.pairs, g.first = g.all[:0], g.pairs[:0], i*w.answers
		for j := range w.answers {
			g.all = append(g.all, part(answers, g.first+j, answerHeader+w.Steps))
		}
		g.group, g.extra = g.all[:w.size], g.all[w.size:]
		for j, p := 0, part(pairs, i, 1+2*w.room); j < int(p[0]); j++ {
			g.pairs = append(g.pairs, prefer.Pair{Chosen: int(p[1+2*j]), Rejected: int(p[2+2*j])})
		}
	}
	return w.games
}

// part is number i of the parts of x that have n numbers.
func part(x []float32, i, n int) []float32 { return x[i*n : (i+1)*n] }

// sampling is a game while it is sampled.
type sampling struct {
	*letters
	*game
	writer *policy
	draws  rng.Key
}

// loadReference brings w.reference up to date. A shadow that is a critic's target is none.
func (w *letters) loadReference(m *world.Models) *policy {
	if w.Loss.Policy.Target {
		return w.reference.load(w.start.scores)
	}
	return w.reference.load(m.Reference.Scores(w.x))
}

// Sample fills r with games, each a group of sampled answers to a random prompt with their labels. It returns an error
// if the filter on solved prompts leaves no prompt.
func (w *letters) Sample(r *world.Rollout, m *world.Models, at world.Moment) error {
	w.meet(m)
	asked := w.survey.asked
	if len(asked) == 0 {
		return fmt.Errorf("world.hyper.solved leaves no prompt: the first policy solves shares of %.3f to %.3f; widen the range",
			slices.Min(w.survey.solved[:]), slices.Max(w.survey.solved[:]))
	}
	s := &sampling{letters: w, writer: w.loadReference(m)}
	if w.from != "reference" {
		s.writer = w.now.load(m.Now.Scores(w.x))
	}
	if share := w.Hyper.Float("mixture"); w.from == "mixture" {
		s.writer = w.now.changed(func(state int, row []float64) { prefer.Mix(row, rowOf(w.reference.logp, state), share) })
	}
	for i := range w.view(r) {
		s.game, s.draws = &w.games[i], at.Key.With(uint64(i))
		s.writeGroup(asked[s.draws.IntN(0, len(asked))])
		s.label(part(r.Column(storedPairs), i, 1+2*w.room))
		for _, c := range w.wanted {
			if c.extend != nil {
				c.extend(s)
			}
		}
		for _, c := range w.wanted {
			if c.store != nil {
				c.store(s, part(r.Column(c.stored()), i, w.answers*c.width(w)))
			}
		}
	}
	return nil
}

// writeGroup samples the answers to a prompt.
func (s *sampling) writeGroup(prompt int) {
	cue, tree := cueOf(s.practised(prompt, s.draws), prompt), s.Hyper.String("segments") != "chain"
	if n := s.Hyper.Int("candidates"); n > 0 {
		all, k, draws := s.some(s.writer, cue, n, s.draws), s.draws.WithString("accept"), uint64(0)
		uniform := func() float64 { draws++; return k.Float64(draws) }
		for to, i := range prefer.Accept(scored(all, s.reward), s.Hyper.Float("temperature"), s.size, uniform) {
			copy(s.group[to], all[i])
		}
		return
	}
	for i, a := range s.group {
		if a.begin(cue); s.context == permitted {
			a.in(i % 2)
		}
		if tree && i > 0 { // it shares with the leaf before as many segments as leading bits
			shared := bits.Len(uint(s.size-1)) - bits.Len(uint(i^(i-1)))
			copy(a, s.group[i-1].prefix(shared*s.Hyper.Int("interval")))
		}
		s.writer.write(a, s.draws.With(uint64(i)))
	}
}

// label makes the pairs of the group, if the objective wants any, and stores them.
func (s *sampling) label(out []float32) {
	switch {
	case s.context == wished:
		s.pairs = s.relabel(s.pairs[:0], s.group)
	case s.room > 0:
		s.pairs = s.pair(s.pairs[:0], s.group, s.draws.WithString("label"))
	}
	s.pairs = s.pairs[:min(len(s.pairs), s.room)]
	clear(out)
	out[0] = float32(len(s.pairs))
	for i, p := range s.pairs {
		out[1+2*i], out[2+2*i] = float32(p.Chosen), float32(p.Rejected)
	}
}

// leading are the answers of the first pair, or any two if there is none.
func (g *game) leading() [2]answer {
	if len(g.pairs) == 0 {
		return [2]answer(g.group)
	}
	return [2]answer{g.group[g.pairs[0].Chosen], g.group[g.pairs[0].Rejected]}
}

func (g *game) cue() int { return g.group[0].cue() }

// writeBase adds an answer of the reference.
func (s *sampling) writeBase() {
	s.reference.write(s.extra[0].begin(s.cue()), s.draws.WithString("base"))
}

// writeCalibration adds the chosen answer if pairs are the reference's, else one of the reference.
func (s *sampling) writeCalibration() {
	if copy(s.extra[0], s.leading()[0]); s.from != "reference" {
		s.writeBase()
	}
}

// writeRevisions adds each answer of the pair as a revision of each.
func (s *sampling) writeRevisions() {
	pair := s.leading()
	for i, a := range s.extra {
		copy(a, pair[i/2])
		a.in(s.gradesOf(pair[i%2]))
	}
}

// writeDegraded adds the chosen answer with 0, 1, … of its best letters replaced by the
// reference's greedy ones.
func (s *sampling) writeDegraded() {
	before := s.leading()[0]
	worth := make([]float64, len(before.letters()))
	for t := range worth {
		worth[t] = s.rewardOf(before.move(t))
	}
	for degree, a := range s.extra {
		if copy(a, before); degree > 0 && degree <= len(worth) {
			t := slices.Index(worth, slices.Max(worth))
			a.letters()[t], worth[t] = float32(s.reference.likeliest(a.state(t), alphabet)), slices.Min(worth)-1
		}
		before = a
	}
}

func (s *sampling) storeOld(out []float32) {
	for i, a := range s.all {
		for t := range a.len() {
			out[i*s.Steps+t] = float32(s.writer.logp[a.move(t)])
		}
	}
}

func (s *sampling) storeGreedy(out []float32) {
	reward := s.reward(s.blank(s.cue()).extend(func(state, _ int) int { return s.writer.likeliest(state, vocabulary) }))
	for i := range out {
		out[i] = float32(reward)
	}
}

// referenceAnswers is how many estimate the optimal value of a prompt.
const referenceAnswers = 8

// storeReferenceRewards draws the same answers in every rollout, as if before training.
func (s *sampling) storeReferenceRewards(out []float32) {
	rewards := scored(s.some(&s.reference, s.cue(), referenceAnswers, s.key.WithString("value")), s.reward)
	for i := range out {
		out[i] = float32(rewards[i%referenceAnswers])
	}
}
