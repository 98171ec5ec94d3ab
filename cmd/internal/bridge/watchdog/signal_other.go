//go:build !linux

package watchdog

import "syscall"

// signalThread sends the signal to the whole process, since only Linux can address a thread of another process.
func signalThread(pid, _ int, signal syscall.Signal) bool { return signalProcess(pid, signal) }
