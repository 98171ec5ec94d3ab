package bench

import (
	"os"
	"syscall"
)

// peakOfExited returns the peak resident memory of a process that has exited, in bytes.
func peakOfExited(s *os.ProcessState) int64 {
	return int64(s.SysUsage().(*syscall.Rusage).Maxrss) << 10
}
