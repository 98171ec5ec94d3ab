// Package sample has a guard that is tested, one that is only reached, and one that is never true.
package sample

func clamp(n int, err error) int {
	if err != nil {
		return 0
	}
	if n < 0 {
		return 0
	}
	switch {
	case n == 5, n > 9:
		return 5
	}
	return n
}
