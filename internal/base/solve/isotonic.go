package solve

// Isotonic returns the best-fitting non-decreasing sequence of n values (isotonic regression). value(lo, hi) must
// return the best constant fit for the elements lo to hi−1, which is their mean for least squares.
//
// It uses the pool-adjacent-violators algorithm, which merges neighbours that are in the wrong order into one block.
func Isotonic(n int, value func(lo, hi int) float64) []float64 {
	type block struct {
		lo int
		y  float64
	}
	var blocks []block
	for i := range n {
		b := block{i, value(i, i+1)}
		for len(blocks) > 0 && blocks[len(blocks)-1].y >= b.y {
			b.lo = blocks[len(blocks)-1].lo
			blocks = blocks[:len(blocks)-1]
			b.y = value(b.lo, i+1)
		}
		blocks = append(blocks, b)
	}
	y := make([]float64, n)
	for k, b := range blocks {
		end := n
		if k+1 < len(blocks) {
			end = blocks[k+1].lo
		}
		for i := b.lo; i < end; i++ {
			y[i] = b.y
		}
	}
	return y
}

// Mean returns a function for [Isotonic] that computes the mean of the elements lo to hi−1 of x.
func Mean(x []float64) func(lo, hi int) float64 {
	return func(lo, hi int) float64 { return Sum(x[lo:hi]) / float64(hi-lo) }
}
