package prefer

import "math"

// Segments cuts answers before uncertain tokens, to give each part an advantage of its own.
//
// Guo et al., 2025 (SPO).
type Segments struct {
	Threshold float64 // a token sampled with a lower probability is uncertain
	Interval  int     // uncertain tokens in a segment
}

// Advantages returns, for each token of an answer, by how much the value rose over its segment,
// and 0 for certain tokens. value estimates the final score from the first so many tokens.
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

// TreeAdvantages is for answers that are the leaves of a tree, in order, in which every node has
// so many children. It returns, level by level from the root, for each leaf the value of its
// ancestor less that of the ancestor's parent. A node's value is the mean of its children's.
// standardize divides by the deviation among siblings.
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
