package vec

import "slices"

// RoundToHalf replaces the values of x with the nearest ones that bfloat16 can hold.
func RoundToHalf(x []float32) {
	var half [1024]uint16
	for span := range slices.Chunk(x, len(half)) {
		EncodeHalf(half[:len(span)], span)
		DecodeHalf(span, half[:len(span)])
	}
}
