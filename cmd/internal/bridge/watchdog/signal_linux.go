package watchdog

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

// signalThread sends a signal to one thread, and reports whether it did. It sends none if the process has removed the
// signal's handler, because the signal would then end it.
func signalThread(pid, thread int, signal syscall.Signal) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, mask, _ := strings.Cut(string(status), "SigCgt:")
	var caught uint64
	if _, err := fmt.Sscanf(mask, "%x", &caught); err == nil && caught&(1<<(signal-1)) == 0 {
		return false
	}
	return syscall.Tgkill(pid, thread, signal) == nil
}
