package letters

import (
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/rng"
	"tributary/internal/research/prefer"
	"tributary/measure"
	"tributary/world"
)

// gauge is a measure and how it is taken of the answers to one cue.
type gauge struct {
	measure.Measure
	of func(c chain) float64
}

func (w *letters) chain(p *policy, cue int) chain { return chain{p, cue, w.Steps} }

// chooseGauges takes the measures that mean something for the oracle. All but ranking and
// best_of_n are exact.
func (w *letters) chooseGauges() {
	add := func(wanted bool, name, title, unit string, better measure.Direction, of func(c chain) float64) {
		if m := (measure.Measure{Name: name, Title: title, Unit: unit, Better: better}); wanted {
			w.gauges, w.spec.Measures = append(w.gauges, gauge{m, of}), append(w.spec.Measures, m)
		}
	}
	cycle, beta := w.oracle == "cycle", w.Hyper.Float("beta")
	add(cycle, "gap", "duality gap", "", measure.Lower, func(c chain) float64 { return c.gap(w.chain(&w.start, c.cue), beta) })
	add(cycle, "win_rate", "win rate", measure.Percent, measure.Higher, func(c chain) float64 { return c.shares().beats(w.chain(&w.start, c.cue).shares()) })
	add(w.oracle == "verifier", "correct", "correct answers", measure.Percent, measure.Higher, w.accuracy)
	add(!cycle, "reward", "mean reward", "", measure.Higher, w.expected)
	add(true, "kl", "KL", "nats", measure.Lower, func(c chain) float64 { return c.divergence(&w.start) })
	add(true, "length", "length", "letters", measure.Lower, func(c chain) float64 {
		return c.expect(func(m int) float64 { return bit(m%vocabulary != end) })
	})
	add(w.oracle == "pairs" || w.oracle == "values", "regret", "regret", "", measure.Lower, func(c chain) float64 {
		return w.best(c.cue, beta) - w.expected(c) + beta*c.divergence(&w.start)
	})
	add(w.oracle == "contexts", "cycle_reward", "reward for the cycle", "", measure.Higher, func(c chain) float64 {
		return c.expect(func(m int) float64 { return w.parts(w.tallies[m%moves])[0] })
	})
	add(w.oracle == "pairs" || w.oracle == "steps", "ranking", "ranking accuracy", measure.Percent, measure.Higher, func(c chain) float64 { return w.ranking(c, prefer.Vote.Ranked) })
	add(w.Hyper.String("reward_model") != "none", "best_of_n", "best of n", "", measure.Higher, func(c chain) float64 {
		n := w.Hyper.Int("best_of")
		all := w.some(c.policy, c.cue, max(4*n, surveyed), w.key.WithString("best"))
		return prefer.BestOf(n, scored(all, w.reward), scored(all, w.gold))
	})
}

func (w *letters) expected(c chain) float64 { return c.expect(w.rewardOf) }

func (w *letters) accuracy(c chain) (share float64) {
	c.outcomes(&w.truth, func(of tally, p float64) { share += p * bit(w.worth(of) > passMark) })
	return share
}

// best is the optimal reward less beta times the divergence from the first policy.
func (w *letters) best(cue int, beta float64) float64 {
	key := optimumOf{cue, beta}
	if _, known := w.survey.optima[key]; !known {
		w.survey.optima[key] = w.chain(&w.start, cue).optimum(beta, func(m, _ int) float64 { return w.rewardOf(m) })
	}
	return w.survey.optima[key]
}

// ranking is the share of the survey's pairs, ties apart, that count as ranked.
func (w *letters) ranking(c chain, ranked func(prefer.Vote) bool) float64 {
	perToken := func(a answer) float64 { return a.sum(c.logp[c.cue/prompts*moves:]) / float64(a.len()) }
	var right, all float64
	for i, of := 0, w.survey.answers[c.cue%prompts*surveyed:]; i < surveyed; i += 2 {
		if v := (prefer.Vote{Share: w.prefers(of[i], of[i+1]), Lead: perToken(of[i]) - perToken(of[i+1])}); v.Share != 0.5 {
			right, all = right+bit(ranked(v)), all+1
		}
	}
	return right / max(1, all)
}

// medianBound returns the median [prefer.RankingBound] of the survey's pairs, with the first policy as the reference.
// Ties are left out, and the result is NaN if all pairs are ties.
func (w *letters) medianBound(beta float64) float64 {
	var bounds []float64
	for pair := range slices.Chunk(w.survey.answers, 2) {
		chosen, rejected := pair[0], pair[1]
		share := w.prefers(chosen, rejected)
		if share < 0.5 {
			chosen, rejected = rejected, chosen
		}
		if share != 0.5 {
			bounds = append(bounds, prefer.RankingBound(rejected.sum(w.start.logp)-chosen.sum(w.start.logp), beta))
		}
	}
	if len(bounds) == 0 {
		return math.NaN()
	}
	slices.Sort(bounds)
	return bounds[len(bounds)/2]
}

// judged is the policy that is evaluated and shown.
func (w *letters) judged(m *world.Models) *policy {
	w.meet(m)
	now, strength := w.now.load(m.Now.Scores(w.x)), w.Hyper.Float("guidance")
	if strength == 0 {
		return now
	}
	return w.start.changed(func(state int, row []float64) {
		var values [vocabulary]float64 // up to a constant, which Guide removes
		for i, x := range rowOf(now.logp, state) {
			values[i] = x - row[i]
		}
		prefer.Guide(row, values[:], strength, w.Hyper.Int("top"))
	})
}

// overall is the mean of f over the prompts and the contexts of p's last answer.
func (w *letters) overall(p *policy, f func(c chain) float64) (mean float64) {
	for prompt := range prompts {
		for context, share := range w.finalContexts(p, prompt) {
			if share != 0 {
				mean += share * f(w.chain(p, cueOf(context, prompt))) / prompts
			}
		}
	}
	return mean
}

// Evaluate returns the value of each of the world's metrics for the model's policy.
func (w *letters) Evaluate(m *world.Models) []float64 {
	p, values := w.judged(m), make([]float64, len(w.gauges))
	for i, g := range w.gauges {
		values[i] = w.overall(p, g.of)
	}
	return values
}

// spelled are tokens as text; a full stop is the end.
func spelled[T int | float32](tokens []T) (text string) {
	for _, token := range tokens {
		text += string("abcdefgh."[int(token)])
	}
	return text
}

// Tell returns lines of text that show n sampled answers with their ratings and, unless the oracle is "cycle", a
// summary of the policy's progress.
func (w *letters) Tell(m *world.Models, n int, k rng.Key) (lines []string) {
	p := w.judged(m)
	for i := range n {
		prompt := i % prompts
		a, hidden := w.respond(p, prompt, k.With(uint64(i))), w.hidden[prompt]
		verdict := fmt.Sprintf("reward %5.2f   (cycle %s, bad letter %s)", w.gold(a), spelled(hidden[:cycleLen]), spelled(hidden[cycleLen:][:1]))
		if w.oracle == "cycle" {
			verdict = fmt.Sprintf("wins %.0f %% against the first policy", 100*sharesOf(a).beats(w.chain(&w.start, a.cue()).shares()))
		}
		lines = append(lines, fmt.Sprintf("prompt %d: %-*s  %s", prompt, w.Steps, spelled(a[answerHeader:][:a.len()]), verdict))
	}
	if w.oracle == "cycle" {
		return lines
	}
	first, best := w.overall(&w.start, w.expected), w.overall(&w.start, func(c chain) float64 { return w.best(c.cue, 1e-9) })
	lines = append(lines, fmt.Sprintf("the mean reward began at %.2f and can reach %.2f; this policy has come %.0f %% of the way",
		first, best, 100*(w.overall(p, w.expected)-first)/max(best-first, 1e-9)))
	if beta := w.Hyper.Float("beta") * w.sharpness; w.oracle == "pairs" && beta > 0 {
		ideal := w.overall(&w.start, func(c chain) float64 {
			return w.ranking(c, func(v prefer.Vote) bool { _, ranked := v.Ideal(beta); return ranked })
		})
		lines = append(lines, fmt.Sprintf("the idealised ranking accuracy of DPO with beta %.3g is %.1f %%", beta, 100*ideal))
		lines = append(lines, fmt.Sprintf("the median pair is ranked correctly once its DPO loss is at most %.3g", w.medianBound(beta)))
	}
	return lines
}
