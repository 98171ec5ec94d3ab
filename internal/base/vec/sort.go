package vec

// Order exchanges x and y where x > y.
func Order[T Float](x, y []T) {
	same(len(x), len(y))
	i := 0
	if short[T]() {
		i = order32(f32(x), f32(y))
	}
	for ; i < len(x); i++ {
		if a, b := x[i], y[i]; a > b {
			x[i], y[i] = b, a
		}
	}
}

// SortColumns sorts every column of rows, which have one length: afterwards the
// first row has the least element of each, and the last one the greatest.
//
// Batcher's merge exchange (Knuth, The Art of Computer Programming, algorithm
// 5.2.2M) compares the same rows whatever is in them, so whole rows at once.
func SortColumns[T Float](rows [][]T) {
	n := len(rows)
	top := 1
	for 2*top < n {
		top *= 2
	}
	for p := top; p > 0; p /= 2 {
		for q, r, d := top, 0, p; ; d, q, r = q-p, q/2, p {
			for i := range max(0, n-d) {
				if i&p == r {
					Order(rows[i], rows[i+d])
				}
			}
			if q == p {
				break
			}
		}
	}
}
