package letters

import (
	"slices"

	"tributary/internal/base/rng"
	"tributary/internal/research/prefer"
)

// rater labels pairs by their rewards, with a taste for length and with slips.
type rater struct{ sharpness, lengthBias, flips float64 }

func (r rater) slipped(p float64) float64 { return p + r.flips*(1-2*p) }

// rate is the probability that a is preferred to b, whose reward it exceeds by lead.
func (r rater) rate(a, b answer, lead float64) float64 {
	return r.slipped(prefer.Sigmoid(r.sharpness*lead + r.lengthBias*float64(len(a.letters())-len(b.letters()))))
}

func usesAid(a answer) bool { return slices.Contains(a.letters(), aid) }

// correct is the verifier's verdict, 1 or 0.
func (w *letters) correct(a answer) float64 {
	forbidden := w.context == permitted && a.cue() < prompts && usesAid(a)
	return bit(w.gold(a) > passMark && !forbidden)
}

// reward returns the oracle's reward for the answer a.
func (w *letters) reward(a answer) float64 {
	switch {
	case w.oracle == "verifier":
		return w.correct(a)
	case w.survey.proxy != nil:
		return w.survey.proxy(a)
	case w.oracle == "contexts" && w.needs("other_rewards"):
		return w.parts(w.count(a))[0]
	}
	return w.gold(a)
}

// prefers is the probability that the oracle prefers a to b.
func (w *letters) prefers(a, b answer) float64 {
	if w.oracle == "cycle" {
		return w.slipped(sharesOf(a).beats(sharesOf(b)))
	}
	lead := w.reward(a) - w.reward(b)
	switch {
	case w.oracle == "verifier":
		return w.slipped((1 + lead) / 2)
	case w.survey.proxy != nil:
		return prefer.Sigmoid(lead)
	}
	return w.rate(a, b, lead)
}

// winRate returns the mean probability that a is preferred to an answer of group, which includes a itself.
func (w *letters) winRate(a answer, group []answer) (rate float64) {
	for _, b := range group {
		rate += w.prefers(a, b)
	}
	return rate / float64(len(group))
}

// mostPairs is how many pairs of a group are kept.
func (w *letters) mostPairs() int {
	switch pairing := w.Hyper.String("pairing"); {
	case w.context == wished:
		return w.size
	case w.context == revised || pairing == "extremes":
		return 1
	case pairing == "adjacent":
		return w.size / 2
	case pairing == "tournament":
		return w.size - 1
	}
	return w.size * (w.size - 1) / 2
}

// pair appends the labelled pairs of a group. A verifier makes none of answers that it judges alike.
func (w *letters) pair(pairs []prefer.Pair, group []answer, k rng.Key) []prefer.Pair {
	duel := func(i, j int) (winner int) {
		p := w.prefers(group[i], group[j])
		if k.With(uint64(i)).Float64(uint64(j)) >= p {
			i, j = j, i
		}
		if p != 0.5 || w.oracle != "verifier" {
			pairs = append(pairs, prefer.Pair{Chosen: i, Rejected: j})
		}
		return i
	}
	switch w.Hyper.String("pairing") {
	case "tests":
		high, gap := w.Hyper.Pair("tests")
		return prefer.PassPairs(scored(group, w.passRate), high, gap)
	case "extremes":
		if p, differ := prefer.Extremes(scored(group, func(a answer) float64 { return w.winRate(a, group) }), 0); differ {
			return append(pairs, p)
		}
	case "tournament":
		var left []int
		for i := range group {
			left = append(left, i)
		}
		for len(left) > 1 {
			left = append(left[2:], duel(left[0], left[1]))
		}
	default:
		for i := 1; i < len(group); i += 2 {
			duel(i-1, i)
		}
	}
	return pairs
}
