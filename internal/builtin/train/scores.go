package train

import "math"

// Scores writes the network's output scores for the n examples in x to out.
func (m *network) Scores(params, x []float32, n int, out []float32) {
	want("scores", len(out), n*m.answers)
	m.scoreCopies(params, x, n)
	m.run(dual{v: params}, x, n, nil, func(lo, hi int, scores, _ dual) {
		m.showCopies(lo, hi)
		m.answer(params, scores.v)
		copy(out[lo*m.answers:hi*m.answers], scores.v)
	})
}

// Likeliest returns the class with the highest score, the first in a tie, and its probability under the softmax.
func Likeliest(scores []float32) (class int, probability float64) {
	class, sum := partition(scores, 1)
	return class, 1 / sum
}

// SampleLabels draws a label for each of the n examples from the network's predicted distribution and writes it to y.
// u(i) is example i's uniform draw.
func (m *network) SampleLabels(params, x []float32, n int, u func(i int) float64, y []int32) {
	want("labels", len(y), n)
	m.scoreCopies(params, x, n)
	m.run(dual{v: params}, x, n, nil, func(lo, hi int, scores, _ dual) {
		m.showCopies(lo, hi)
		m.answer(params, scores.v)
		for i := lo; i < hi; i++ {
			if m.continuous {
				y[i] = sampleNumber(scores.v[i-lo], u(i))
				continue
			}
			y[i] = sample(scores.v[(i-lo)*m.answers:(i-lo+1)*m.answers], u(i))
		}
	})
}

// sample draws a class from softmax(z), given a uniform random number u in [0, 1). It returns the first class whose
// cumulative probability exceeds u. If there is none, as with a NaN score, it returns the likeliest class.
func sample(z []float32, u float64) int32 {
	best, sum := partition(z, 1)
	upTo, bound := 0.0, float64(u*sum)
	for j, v := range z {
		if upTo += math.Exp(float64(v) - float64(z[best])); upTo > bound {
			return int32(j)
		}
	}
	return int32(best)
}
