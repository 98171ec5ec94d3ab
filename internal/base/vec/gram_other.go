//go:build !amd64

package vec

func pairs32(*pairLanes, *[gramRows][]float32, *[gramRows][]float32, bool) int { return 0 }
