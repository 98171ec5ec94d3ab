package fedopt

import (
	"math"

	"tributary/layout"
)

// NodeDistance returns the Euclidean distance of a node's parameters x from the mean of all nodes. Buffers, which must
// be in ascending order, do not count.
func NodeDistance(x, mean []float32, buffers []layout.Range) float64 {
	sum, from := 0.0, 0
	addUpTo := func(to int) {
		for i := from; i < to; i++ {
			d := float64(x[i]) - float64(mean[i])
			sum += float64(d * d)
		}
	}
	for _, b := range buffers {
		addUpTo(b.Lo)
		from = b.Hi
	}
	addUpTo(len(mean))
	return math.Sqrt(sum)
}
