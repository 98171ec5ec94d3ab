package watchdog

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// process describes a Python process, which may run on another machine or in another container.
type process struct {
	Space  string `json:"space"` // where PID is valid; see [ownSpace]
	PID    int    `json:"pid"`
	Thread int    `json:"thread"` // the system's ID of the thread that takes Signal, so that no other is interrupted
	Signal int    `json:"signal"` // makes faulthandler write the stacks; 0 if there is none
	// ExitSignal, if not 0, ends the first process of a container, which ignores SIGKILL from within.
	ExitSignal int `json:"exit_signal"`
}

// ownSpace identifies this machine and its namespace of process IDs. Only Linux has both files.
func ownSpace() string {
	boot, bootErr := os.ReadFile("/proc/sys/kernel/random/boot_id")
	namespace, err := os.Readlink("/proc/self/ns/pid")
	if bootErr != nil || err != nil {
		host, _ := os.Hostname()
		return host
	}
	return strings.TrimSpace(string(boot)) + " " + namespace
}

func (p process) isHere() bool { return p.PID > 0 && p.Space == ownSpace() }

// askForStacks sends the signal for the stacks, and reports whether it could.
func (p process) askForStacks() bool {
	return p.isHere() && p.Signal > 0 && signalThread(p.PID, p.Thread, syscall.Signal(p.Signal))
}

func (p process) kill() {
	if !p.isHere() {
		return
	}
	if p.ExitSignal > 0 {
		signalProcess(p.PID, syscall.Signal(p.ExitSignal))
	}
	signalProcess(p.PID, syscall.SIGKILL)
}

// signalProcess sends a signal, and reports whether it could.
func signalProcess(pid int, signal syscall.Signal) bool {
	found, err := os.FindProcess(pid)
	if err != nil {
		return false
	}
	defer found.Release()
	return found.Signal(signal) == nil
}

// children returns, on Linux, the descendants that have stayed in p's Unix process group, as loader processes do. The
// others, such as the Go worker and the server of tributary.local, are meant to end by themselves.
func (p process) children() (found []process) {
	if !p.isHere() {
		return nil
	}
	_, ownGroup := parentAndGroup(p.PID)
	byParent := map[int][]process{}
	folders, _ := filepath.Glob("/proc/[0-9]*")
	for _, folder := range folders {
		pid, _ := strconv.Atoi(filepath.Base(folder))
		if parent, group := parentAndGroup(pid); group == ownGroup && parent > 0 {
			byParent[parent] = append(byParent[parent], process{Space: p.Space, PID: pid})
		}
	}
	found = byParent[p.PID]
	for i := 0; i < len(found); i++ {
		found = append(found, byParent[found[i].PID]...)
	}
	return found
}

// parentAndGroup returns the IDs of a process's parent and Unix process group, or zeros.
func parentAndGroup(pid int) (parent, group int) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	afterName := string(stat[strings.LastIndexByte(string(stat), ')')+1:])
	var state string
	_, _ = fmt.Sscan(afterName, &state, &parent, &group)
	return parent, group
}
