//go:build !unix

package proc

import (
	"errors"
	"os/exec"
	"syscall"
	"time"
)

// OwnGroup returns the attributes that start a child in a new process group, or nil on systems without process groups.
func OwnGroup() *syscall.SysProcAttr { return nil }

// CPUTime returns the CPU time that this process has used, or 0 if the system does not report it.
func CPUTime() time.Duration { return 0 }

// ProcessGroup is a stub for systems other than Unix, which the Python package does not support either.
type ProcessGroup struct{}

// NewProcessGroup starts a process group that is killed when this process exits. It fails on systems other than Unix.
func NewProcessGroup() (*ProcessGroup, error) {
	return nil, errors.New("scripts run on Linux and macOS: use the Windows Subsystem for Linux")
}

// Add makes a command start in the group.
func (*ProcessGroup) Add(*exec.Cmd) {}

// Terminate sends SIGTERM to all processes in the group.
func (*ProcessGroup) Terminate() error { return nil }

// Kill kills all processes in the group, including its leader.
func (*ProcessGroup) Kill() {}

// KillAll also kills the descendants that have left the group.
func (*ProcessGroup) KillAll() {}
