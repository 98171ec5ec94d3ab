package letters

import (
	"math"
	"slices"
	"testing"

	"tributary/internal/base/rng"
	"tributary/internal/research/prefer"
	"tributary/objective"
	"tributary/world"
)

// table is a model with a score for each move.
type table func(move int) float64

func (table) Own() []float32 { return make([]float32, 1<<12) }

// modelOf gives a table the size of a world's.
type modelOf struct {
	table
	w *letters
}

func (m modelOf) Scores(x []float32) []float32 {
	out := make([]float32, len(x)/m.w.spec.Inputs*vocabulary)
	for i := range out {
		out[i] = float32(m.table(i))
	}
	return out
}

func random(seed uint64, scale float64) table {
	return func(move int) float64 { return scale * rng.New(seed, "table").Normal(uint64(move)) }
}

// rig is a world with three different random policies.
type rig struct {
	*letters
	source *world.Source
	models *world.Models
}

func newRig(t testing.TB, loss string, games, steps int, hyper map[string]any) rig {
	t.Helper()
	l, err := objective.New(objective.Config{Rule: loss})
	if err != nil {
		t.Fatal(err)
	}
	s, err := world.NewSource(world.Config{Name: "letters", Games: games, Steps: steps, Epochs: 1, Hyper: hyper}, l, 1)
	if err != nil {
		t.Fatal(err)
	}
	w := s.World.(*letters)
	return rig{w, s, &world.Models{Now: modelOf{random(1, 1), w}, Start: modelOf{random(2, 1), w}, Reference: modelOf{random(3, 1), w}}}
}

// every calls f with all answers that begin with a.
func every(a answer, f func(answer)) {
	if a.ended() || answerHeader+a.len() == len(a) {
		f(a)
		return
	}
	for token := range vocabulary {
		b := slices.Clone(a)
		b[answerHeader+a.len()], b[1] = float32(token), a[1]+1
		every(b, f)
	}
}

// fact is an exact expectation, and what it is the expectation of.
type fact struct {
	exact float64
	of    func(answer) float64
}

func (r rig) facts(c chain) map[string]fact {
	return map[string]fact{
		"reward":     {r.expected(c), r.gold},
		"accuracy":   {r.accuracy(c), r.correct},
		"divergence": {c.divergence(&r.start), func(a answer) float64 { return a.sum(c.logp) - a.sum(r.start.logp) }},
		"share":      {c.shares()[1], func(a answer) float64 { return sharesOf(a)[1] }},
	}
}

func near(t *testing.T, what string, got, want, within float64) {
	t.Helper()
	if !(math.Abs(got-want) <= within) {
		t.Errorf("%s: got %v, want %v ± %.2g", what, got, want, within)
	}
}

// agrees compares the mean of a sample with its expectation, within four standard errors.
func agrees(t *testing.T, what string, sample []float64, want float64) {
	t.Helper()
	mean, squares := prefer.Moments(sample)
	near(t, what, mean, want, 4*math.Sqrt(squares)/float64(len(sample)))
}

// Dynamic programming gives what the sum over all answers of four tokens gives.
func TestExactIsEnumeration(t *testing.T) {
	const cue, beta = 3, 0.1
	r := newRig(t, "dpo", 1, 4, nil)
	c := r.chain(r.judged(r.models), cue)
	expect := func(p *policy, f func(answer) float64) (sum float64) {
		every(r.blank(cue), func(a answer) { sum += math.Exp(a.sum(p.logp)) * f(a) })
		return sum
	}
	for name, f := range r.facts(c) {
		near(t, name, f.exact, expect(c.policy, f.of), 1e-12)
	}
	soft := func(f func(answer) float64) float64 {
		return beta * math.Log(expect(&r.start, func(a answer) float64 { return math.Exp(f(a) / beta) }))
	}
	near(t, "optimum", r.best(cue, beta), soft(r.gold), 1e-12)
	near(t, "best reward", r.best(cue, 1e-9), 3*cycleGain-4*r.letterCost, 1e-6)
	mine := c.shares()
	response := soft(func(a answer) float64 { return sharesOf(a).beats(mine) })
	near(t, "gap", c.gap(r.chain(&r.start, cue), beta), 2*(response+beta*c.divergence(&r.start))-1, 1e-12)
}

func TestSamplesAgreeWithExact(t *testing.T) {
	r := newRig(t, "dpo", 1, 16, nil)
	for cue := range prompts {
		c := r.chain(r.judged(r.models), cue)
		all := r.some(c.policy, cue, 5000, 7)
		for name, f := range r.facts(c) {
			agrees(t, name, scored(all, f.of), f.exact)
		}
	}
}

func TestRevisionsAgreeWithExact(t *testing.T) {
	r := newRig(t, "srpo", 1, 8, map[string]any{"revisions": 2})
	p, rewards := r.judged(r.models), make([]float64, 20000)
	for i := range rewards {
		rewards[i] = r.gold(r.respond(p, i%prompts, rng.Key(1).With(uint64(i))))
	}
	agrees(t, "reward", rewards, r.overall(p, r.expected))
}
