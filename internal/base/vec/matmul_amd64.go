package vec

// addTile32 does C ← C + A·B and returns true, or returns false.
func addTile32(c []float32, stride int, a, b []float32, depth int, r Rounding) bool {
	if active == Portable || depth == 0 {
		return active != Portable
	}
	_, _, _ = c[(tileRows-1)*stride+tileCols-1], a[depth*tileRows-1], b[depth*tileCols-1]
	f := tileAVX2
	switch {
	case active == AVX512 && r == Fused:
		f = tileFusedAVX512
	case active == AVX512:
		f = tileAVX512
	case r == Fused:
		f = tileFusedAVX2
	}
	f(&a[0], &b[0], depth, &c[0], stride)
	return true
}

// turn8 writes eight rows of src as columns of dst, up to a multiple of eight
// of their n elements, and returns how many.
func turn8(dst []float32, dstStride int, src []float32, srcStride, n int) int {
	n &^= 7
	if active == Portable || n == 0 {
		return 0
	}
	_, _ = dst[(n-1)*dstStride+7], src[7*srcStride+n-1]
	turn(&dst[0], dstStride, &src[0], srcStride, n)
	return n
}

// largeTile computes a full tile of a [LargeMultiplier]. The active path is not the portable one.
func largeTile(c []float32, stride int, a, b []float32, depth int, more bool) {
	_, _, _ = c[(largeRows-1)*stride+tileCols-1], a[(largeRows-1)*largeStride+depth-1], b[depth*tileCols-1]
	f, continued := tileLargeAVX2, 0
	if active == AVX512 {
		f = tileLargeAVX512
	}
	if more {
		continued = 1
	}
	f(&a[0], &b[0], depth, &c[0], stride, continued)
}
