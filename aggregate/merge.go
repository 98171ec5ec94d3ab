package aggregate

import (
	"slices"

	"tributary/layout"
	"tributary/optim"
)

// HasValues returns the role in which contributions with the given ones have the
// values of buffers.
func HasValues(roles []optim.Role) (role optim.Role, ok bool) {
	for _, r := range []optim.Role{optim.Grad, optim.Delta} {
		if slices.Contains(roles, r) {
			return r, true
		}
	}
	return 0, false
}

// Merge makes out what the ranks' values of a buffer become, a row for each of k.Rows,
// nil for one that says nothing. Rules that are right for values ([Spec.Values]) have
// combined them into out before. The mean is that by [Step.Average], added in float64, so
// that the mean of equal values is their value. Buffers that no rank may change are not
// for Merge.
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
