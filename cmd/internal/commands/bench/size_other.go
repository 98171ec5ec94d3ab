//go:build !linux

package bench

import "os"

// peakOfExited returns 0, because `bench size` runs only on Linux.
func peakOfExited(*os.ProcessState) int64 { return 0 }
