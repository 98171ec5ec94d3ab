package aggregate

import (
	"slices"

	"tributary/layout"
	"tributary/optim"
)

// HasValues returns the role among roles that carries the values of buffer tensors: Grad or Delta. ok is false if roles
// contains neither.
func HasValues(roles []optim.Role) (role optim.Role, ok bool) {
	for _, r := range []optim.Role{optim.Grad, optim.Delta} {
		if slices.Contains(roles, r) {
			return r, true
		}
	}
	return 0, false
}

// Merge combines the ranks' values of a buffer tensor into out, as how specifies. rows has one entry for each of
// k.Rows, which is nil if that rank sent no values. Rules with [Spec.Values] have already combined them into out. The
// mean uses the weights of [Step.Average] and is summed in float64, so the mean of equal values is exact. Merge must
// not be called for buffers that ranks cannot change.
func Merge[T optim.Float](how layout.Merge, spec *Spec, k *Step, rows [][]T, out []T) {
	if how == layout.Greatest {
		first := true
		for i, x := range rows {
			if x == nil || k.Weights[i] == 0 { // a row that was left out
				continue
			}
			for j := range out {
				if first || x[j] > out[j] {
					out[j] = x[j]
				}
			}
			first = false
		}
		return
	}
	if how == layout.Unweighted {
		unweightedMean(rows, out)
		return
	}
	if !spec.Values {
		sums, weights := make([]float64, len(out)), k.Average()
		for i, x := range rows {
			for j := range x {
				sums[j] += float64(weights[i] * float64(x[j]))
			}
		}
		for j, sum := range sums {
			out[j] = T(sum)
		}
	}
	if how == layout.MeanNonneg {
		for j, x := range out {
			out[j] = max(x, 0)
		}
	}
}

// unweightedMean sums the rows in order in float64 and divides once. If all rows are nil, it does not change out.
func unweightedMean[T optim.Float](rows [][]T, out []T) {
	sums, n := make([]float64, len(out)), 0.0
	for _, x := range rows {
		if x != nil {
			n++
		}
		for j, v := range x {
			sums[j] += float64(v)
		}
	}
	for j := 0; n > 0 && j < len(out); j++ {
		out[j] = T(sums[j] / n)
	}
}
