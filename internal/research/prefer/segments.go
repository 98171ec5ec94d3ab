package prefer

import "math"

// Segments splits a response before low-probability (uncertain) tokens, so that each segment gets its own advantage.
//
// Guo et al., 2025 (SPO).
type Segments struct {
	Threshold float64 // a token sampled with a lower probability is uncertain
	Interval  int     // number of uncertain tokens per segment
}

// Advantages returns an advantage for each token of a response: the increase in value over the token's segment if the
// token is uncertain, and 0 otherwise. score is the response's final score, and value(n) estimates that score from the
// first n tokens.
func (s Segments) Advantages(probabilities []float64, score float64, value func(tokens int) float64) []float64 {
	out := make([]float64, len(probabilities))
	from, before, uncertain := len(out), 0.0, 0
	cut := func(at int, v float64) {
		for t := from; t < at; t++ {
			if probabilities[t] <= s.Threshold {
				out[t] = v - before
			}
		}
		from, before = at, v
	}
	for t, p := range probabilities {
		if p < s.Threshold {
			if uncertain%s.Interval == 0 {
				cut(t, value(t))
			}
			uncertain++
		}
	}
	cut(len(out), score)
	return out
}

// TreeAdvantages returns advantages for responses that are the leaves of a complete tree, in order, in which every node
// has the given number of children. levels[d][i] is the value of leaf i's ancestor at depth d+1 minus the value of that
// ancestor's parent. A node's value is the mean score of its leaves. If standardize is true, each advantage is divided
// by the standard deviation among siblings.
func TreeAdvantages(scores []float64, children int, standardize bool) (levels [][]float64) {
	values := make([]float64, children)
	for span := len(scores) / children; span > 0; span /= children {
		level := make([]float64, len(scores))
		for lo := 0; lo < len(scores); lo += span * children {
			for c := range values {
				values[c], _ = Moments(scores[lo+c*span:][:span])
			}
			mean, squares := Moments(values)
			for i := range span * children {
				if level[lo+i] = values[i/span] - mean; standardize {
					level[lo+i] /= math.Sqrt(squares/float64(children-1)) + 1e-8
				}
			}
		}
		levels = append(levels, level)
	}
	return levels
}
