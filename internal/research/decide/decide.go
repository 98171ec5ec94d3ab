// Package decide provides small learners for decision problems: costs of linear programs, surrogates for combinatorial
// problems, robust optimisation and online decisions. They run in a single process. examples/search uses each of them.
package decide

import "slices"

// Product returns all sequences of length n over values (the Cartesian power). The last position changes fastest.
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
