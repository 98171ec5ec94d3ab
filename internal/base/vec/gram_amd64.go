package vec

// pairs32 adds the sums of every row of a with every one of b to lanes, over as
// many elements as fill whole vectors, and returns how many those are.
func pairs32(lanes *pairLanes, a, b *[gramRows][]float32, apart bool) int {
	n := whole(len(a[0]))
	for from := 0; from < n; from += block {
		var pa, pb [gramRows]*float32
		for i := range gramRows {
			pa[i], pb[i] = &a[i][from], &b[i][from]
		}
		// Called by name: through a variable the arguments would escape.
		switch size, out := min(block, n-from), &lanes[0][0][0]; {
		case apart && active == AVX512:
			distancesAVX512(&pa[0], &pb[0], size, out)
		case apart:
			distancesAVX2(&pa[0], &pb[0], size, out)
		case active == AVX512:
			gramAVX512(&pa[0], &pb[0], size, out)
		default:
			gramAVX2(&pa[0], &pb[0], size, out)
		}
	}
	return n
}
