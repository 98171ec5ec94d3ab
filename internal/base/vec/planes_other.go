//go:build !amd64

package vec

func rotateFast(_, _ []byte, _, _, _ uint64) int                  { return 0 }
func differFast(_, _, _ []byte, _ int, _ bool) int                { return 0 }
func zipFast(_, _, _ []byte, _, _ uint64, _ bool) int             { return 0 }
func markFast(_, _ []byte) (n, marked int)                        { return 0, 0 }
func partitionFast(_, _, _ []byte, _ byte, _ bool) (n, front int) { return 0, 0 }
