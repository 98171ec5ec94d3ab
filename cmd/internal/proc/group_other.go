//go:build !unix

package proc

import (
	"errors"
	"syscall"
	"time"
)

// OwnGroup changes nothing where there are no process groups.
func OwnGroup() *syscall.SysProcAttr { return nil }

// CPUTime is not known here.
func CPUTime() time.Duration { return 0 }

// ProcessGroup cannot be created on this system, on which the Python package does not run either.
type ProcessGroup struct{}

func NewProcessGroup() (*ProcessGroup, error) {
	return nil, errors.New("scripts run on Linux and macOS: use the Windows Subsystem for Linux")
}

func (*ProcessGroup) Member() *syscall.SysProcAttr { return nil }
func (*ProcessGroup) Terminate() error             { return nil }
func (*ProcessGroup) Kill()                        {}
