//go:build !amd64

package vec

func addTile32([]float32, int, []float32, []float32, int, Rounding) bool { return false }

func turn8([]float32, int, []float32, int, int) int { return 0 }

func largeTile(c []float32, stride int, a, b []float32, depth int, more bool) {
	portableLargeTile(c, stride, largeRows, tileCols, a, b, depth, more)
}
