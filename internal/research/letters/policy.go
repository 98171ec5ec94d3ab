package letters

import (
	"math"
	"slices"

	"tributary/internal/base/rng"
	"tributary/internal/research/prefer"
)

// Sizes of the world.
const (
	prompts    = 8
	alphabet   = 8
	end        = alphabet // the token that ends an answer, and what stands before the first letter
	vocabulary = alphabet + 1
	maxTokens  = 64 // exact evaluation takes time in the cube of it
)

// cueOf returns the index of the cue that an answer responds to: a prompt in a context. Context 0 means none.
func cueOf(context, prompt int) int { return context*prompts + prompt }

// stateOf is all that a policy sees: the cue and the token before.
func stateOf(cue, previous int) int { return cue*vocabulary + previous }

// moveOf is the place of a token in a table of states × vocabulary.
func moveOf(cue, previous, token int) int { return stateOf(cue, previous)*vocabulary + token }

// moves is the size of such a table without contexts.
const moves = prompts * vocabulary * vocabulary

// answer is a row of a rollout: the cue, the number of tokens, and room for the tokens.
type answer []float32

const answerHeader = 2

func (a answer) cue() int    { return int(a[0]) }
func (a answer) prompt() int { return a.cue() % prompts }
func (a answer) len() int    { return int(a[1]) }

// token is the one at a place; before the first it is end.
func (a answer) token(t int) int {
	if t < 0 {
		return end
	}
	return int(a[answerHeader+t])
}

func (a answer) state(t int) int { return stateOf(a.cue(), a.token(t-1)) }
func (a answer) move(t int) int  { return a.state(t)*vocabulary + a.token(t) }

// ended reports whether the policy ended the answer; otherwise it was truncated.
func (a answer) ended() bool { return a.len() > 0 && a.token(a.len()-1) == end }

// letters are the tokens without the end.
func (a answer) letters() []float32 {
	return a[answerHeader : answerHeader+a.len()-int(bit(a.ended()))]
}

// begin empties the answer.
func (a answer) begin(cue int) answer {
	clear(a)
	a[0] = float32(cue)
	return a
}

// in puts the answer into another context.
func (a answer) in(context int) { a[0] = float32(cueOf(context, a.prompt())) }

// prefix returns a copy of a, truncated to at most the given number of tokens.
func (a answer) prefix(tokens int) answer {
	a = slices.Clone(a)
	a[1] = float32(min(a.len(), tokens))
	return a
}

// extend appends tokens until the answer ends or is full.
func (a answer) extend(next func(state, t int) int) answer {
	for t := a.len(); answerHeader+t < len(a) && !a.ended(); t++ {
		a[answerHeader+t], a[1] = float32(next(a.state(t), t)), float32(t+1)
	}
	return a
}

// sum adds the answer's elements of a table. One without contexts counts for all.
func (a answer) sum(table []float64) (sum float64) {
	for t := range a.len() {
		sum += table[a.move(t)%len(table)]
	}
	return sum
}

func bit(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// prior is added to a model's scores, so that an untrained one writes words of some length. From
// short words most losses learn only to say nothing, which is worth 0 and better than chance.
var prior = [vocabulary]float64{end: -2}

// policy is a model as tables of states × vocabulary.
type policy struct {
	scores  []float32
	logp, p []float64
}

// load makes p the policy with these scores. If it has them already, that costs a comparison.
func (p *policy) load(scores []float32) *policy {
	if slices.Equal(p.scores, scores) {
		return p
	}
	p.scores, p.logp = append(p.scores[:0], scores...), p.logp[:0]
	for i, z := range scores {
		p.logp = append(p.logp, float64(z)+prior[i%vocabulary])
	}
	return p.normalized()
}

func (p *policy) normalized() *policy {
	p.p = p.p[:0]
	for row := range slices.Chunk(p.logp, vocabulary) {
		prefer.Normalize(row)
		for _, x := range row {
			p.p = append(p.p, math.Exp(x))
		}
	}
	return p
}

func rowOf[T any](table []T, state int) []T { return table[state*vocabulary:][:vocabulary] }

// changed returns another policy, with the scores that f makes of p's log-probabilities.
func (p *policy) changed(f func(state int, row []float64)) *policy {
	q := &policy{logp: slices.Clone(p.logp)}
	for state := range len(q.logp) / vocabulary {
		f(state, rowOf(q.logp, state))
	}
	return q.normalized()
}

// write samples the rest of an answer.
func (p *policy) write(a answer, k rng.Key) answer {
	return a.extend(func(state, t int) int {
		u := k.Float64(uint64(t))
		for token, x := range rowOf(p.p, state) {
			if u -= x; u < 0 {
				return token
			}
		}
		return end
	})
}

// likeliest returns the most probable token in state, considering only tokens below among.
func (p *policy) likeliest(state, among int) int {
	row := rowOf(p.p, state)[:among]
	return max(0, slices.Index(row, slices.Max(row)))
}
