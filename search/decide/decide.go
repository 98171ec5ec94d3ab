// Package decide holds small learners for decisions: costs of linear programs, surrogates for
// combinatorial problems, robust choices, and actions that are taken online. They run in one
// process; examples/search uses each. Its API may change.
package decide

import "slices"

// Product lists all ways to fill n places with the given values, the last place changing fastest.
func Product(values []float64, n int) [][]float64 {
	all := [][]float64{{}}
	for range n {
		var longer [][]float64
		for _, x := range all {
			for _, v := range values {
				longer = append(longer, append(slices.Clip(x), v))
			}
		}
		all = longer
	}
	return all
}

// pick are the elements of x at some places.
func pick(x []float64, places []int) (out []float64) {
	for _, i := range places {
		out = append(out, x[i])
	}
	return out
}
