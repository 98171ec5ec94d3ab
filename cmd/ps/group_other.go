//go:build !unix

package main

import (
	"errors"
	"syscall"
	"time"
)

// ownGroup changes nothing where there are no process groups.
func ownGroup() *syscall.SysProcAttr { return nil }

// processorTime is not known here.
func processorTime() time.Duration { return 0 }

// processGroup cannot be created on this system, on which the Python package does not run either.
type processGroup struct{}

func newProcessGroup() (*processGroup, error) {
	return nil, errors.New("scripts run on Linux and macOS: use the Windows Subsystem for Linux")
}

func (*processGroup) member() *syscall.SysProcAttr { return nil }
func (*processGroup) terminate() error             { return nil }
func (*processGroup) kill()                        {}
