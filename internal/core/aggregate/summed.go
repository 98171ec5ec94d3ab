package aggregate

import "tributary/optim"

// InFixedPointSummed is like [InFixedPoint] for servers that see only the sum of the contributions. It adds the values
// of buffers in fixed point too. If bound is 0, usual sets the scale. The senders must ensure that no sum overflows.
func InFixedPointSummed[T optim.Float](r Rule[T], bound, usual, room float64) Rule[T] {
	if bound != 0 {
		usual = bound
	}
	r = InFixedPoint(r, usual, room)
	if f, ok := r.(*fixed[T]); ok {
		f.spec.Bound, f.spec.Values = bound, true
	}
	return r
}
