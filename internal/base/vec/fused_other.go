//go:build !arm64

package vec

import "math"

// fusedMulAdd is x·y + z, rounded once. It computes in float64, where the
// product is exact. The sum, rounded to float64 and then to float32, could go
// wrong where the first step lands on the middle between two float32. So that
// step leaves an odd last bit if it was not exact, which no middle has.
func fusedMulAdd(x, y, z float32) float32 {
	p, c := float64(x)*float64(y), float64(z)
	s := p + c
	back := s - p
	err := (p - (s - back)) + (c - back)
	if b := math.Float64bits(s); b&1 == 0 && err != 0 && err == err {
		if (err > 0) == (s > 0) {
			b++
		} else {
			b--
		}
		s = math.Float64frombits(b)
	}
	return float32(s)
}
