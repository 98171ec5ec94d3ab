package letters

import (
	"slices"

	"tributary/internal/base/rng"
	"tributary/internal/research/prefer"
)

// contextKind says what stands beside the prompt.
type contextKind int

const (
	bare      contextKind = iota
	hinted                // context 1: the prompt is hard
	permitted             // context 1: the answer may use the aid
	wished                // the grades that the answer is to get
	revised               // the grades of the answer that it revises
)

// grades is how many there are for each of the two parts of the reward.
const grades = 3

func (w *letters) contextKind() contextKind {
	switch {
	case w.needs("with_aux"):
		return permitted
	case w.needs("revisions"):
		return revised
	case w.oracle == "contexts" && w.needs("chosen") && !w.needs("rejected"):
		return wished
	case w.Hyper.Bool("hint"):
		return hinted
	}
	return bare
}

// count is how many contexts there are, with the empty one.
func (k contextKind) count() int {
	if k >= wished {
		return 1 + grades*grades
	}
	return 1 + k.features()
}

// features is how many inputs of the model tell the context.
func (k contextKind) features() int {
	if k >= wished {
		return 2 * grades
	}
	return int(bit(k != bare))
}

// describe sets those inputs.
func (k contextKind) describe(x []float32, context int) {
	switch {
	case context == 0:
	case k >= wished:
		x[(context-1)/grades], x[grades+(context-1)%grades] = 1, 1
	default:
		x[0] = 1
	}
}

// graded is the context for two standardised rewards: each is low, usual or high.
func graded(z [2]float64) int {
	grade := func(x float64) int { return int(bit(x > -0.5) + bit(x > 0.5)) }
	return 1 + grades*grade(z[0]) + grade(z[1])
}

func (w *letters) gradesOf(a answer) int { return graded(w.standardized(w.count(a))) }

func (w *letters) wish(first, second float64, form string) int {
	return graded([2]float64(prefer.Targets(w.survey.standard, []float64{first, second}, form)))
}

// posed is the context in which a prompt is put to a trained policy.
func (w *letters) posed(prompt int) int {
	switch w.context {
	case hinted:
		return int(bit(w.survey.solved[prompt] < 0.5))
	case permitted:
		return 1
	case wished:
		first, second := w.Hyper.Pair("wishes")
		return w.wish(first, second, w.Hyper.String("wish_map"))
	}
	return 0
}

// practised is the context in which a group is written. A policy that follows wishes is asked
// for the most of one reward and any amount of the other.
func (w *letters) practised(prompt int, k rng.Key) int {
	switch {
	case w.context != wished:
		return w.posed(prompt)
	case w.from == "reference":
		return 0
	}
	u := k.WithString("wish").Float64(0)
	return w.wish(u, 1-u, "linf")
}

// relabel puts every answer into the context of the grades that it got, and chooses all of the
// reference's, or those of the policy from the quantile 0.7 of their group on.
func (w *letters) relabel(chosen []prefer.Pair, group []answer) []prefer.Pair {
	sums := scored(group, func(a answer) float64 {
		z := w.standardized(w.count(a))
		return z[0] + z[1]
	})
	least := slices.Sorted(slices.Values(sums))[len(sums)*7/10]
	for i, a := range group {
		if a.in(w.gradesOf(a)); w.from == "reference" || sums[i] >= least {
			chosen = append(chosen, prefer.Pair{Chosen: i, Rejected: i})
		}
	}
	return chosen
}

// revisions is how often an answer is revised before it is evaluated.
func (w *letters) revisions() int { return int(bit(w.context == revised)) * w.Hyper.Int("revisions") }

// respond samples p's last answer to a prompt.
func (w *letters) respond(p *policy, prompt int, k rng.Key) answer {
	a := p.write(w.blank(cueOf(w.posed(prompt), prompt)), k)
	for r := range w.revisions() {
		p.write(a.begin(cueOf(w.gradesOf(a), prompt)), k.With(uint64(r)))
	}
	return a
}

// finalContexts is the distribution of the context in which p gives its last answer to a prompt.
func (w *letters) finalContexts(p *policy, prompt int) []float64 {
	now := make([]float64, w.context.count())
	now[w.posed(prompt)] = 1
	for range w.revisions() {
		next := make([]float64, len(now))
		for context, share := range now {
			if share > 0 {
				w.chain(p, cueOf(context, prompt)).outcomes(&w.truth, func(c tally, x float64) { next[graded(w.standardized(c))] += share * x })
			}
		}
		now = next
	}
	return now
}
