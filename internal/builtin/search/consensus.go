package search

import (
	"math"

	"tributary/internal/research/estimate"
)

func init() {
	Register(Method{Name: "consensus", Doc: "scatters trials around the mean of those before, weighted by their results, closer with every step.",
		Paper: "Riedl et al., \"Gradient is All You Need?\", arXiv:2306.09778 (consensus hopping)",
		Next: func(q *Request) []float64 {
			step, fields := q.Number/q.Parallel, len(q.Config.Over)
			x, costs := q.Draw(0), q.costs()
			if step == 0 {
				return x
			}
			var at [][]float64
			var values []float64
			for n := (step - 1) * q.Parallel; n < step*q.Parallel; n++ {
				if a, ok := costs[n]; ok && !math.IsInf(a.Value, 1) {
					at, values = append(at, a.At), append(values, a.Value)
				}
			}
			if best := Best(q.Answers); best >= 0 { // a few trials alone would lose it
				at, values = append(at, q.Answers[best].At), append(values, costs[q.Answers[best].Number].Value)
			}
			if len(at) == 0 {
				return x
			}
			lo, hi := values[0], values[0]
			for _, v := range values {
				lo, hi = min(lo, v), max(hi, v)
			}
			for i := range values { // so that the measure's scale does not matter
				values[i] = (values[i] - lo) / max(hi-lo, math.SmallestNonzeroFloat64)
			}
			w, _ := estimate.Weights(values, sharpness)
			k := q.Key.With(uint64(q.Number)).With(1)
			for d := range fields {
				c := 0.0
				for i := range at {
					c += w[i] * at[i][d]
				}
				x[d] = min(max(c+spread*math.Pow(shrinking, float64(step))*k.Normal(uint64(d)), 0), 1)
			}
			return x
		}})
}

const (
	sharpness = 10.0 // of the weights
	spread    = 0.4  // share of a range
	shrinking = 0.85 // of the spread, with each step
)
