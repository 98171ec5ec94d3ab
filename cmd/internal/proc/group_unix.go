//go:build unix

package proc

import (
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"
)

// OwnGroup puts a child into a process group of its own.
func OwnGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// CPUTime is what this process has had of processors; 0 if that is not known.
func CPUTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// ProcessGroup is a process group that does not outlive this process. Its leader is a shell that kills the whole group
// when its standard input ends, which also happens when this process gets SIGKILL.
type ProcessGroup struct {
	leader   *exec.Cmd
	lifeline io.Closer
}

func NewProcessGroup() (*ProcessGroup, error) {
	leader := exec.Command("/bin/sh", "-c", `trap "" HUP INT TERM; echo; read -r _; kill -s KILL 0`)
	leader.SysProcAttr = OwnGroup()
	lifeline, err := leader.StdinPipe()
	if err != nil {
		return nil, err
	}
	ready, err := leader.StdoutPipe()
	if err == nil {
		err = leader.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start a process group: %w", err)
	}
	_, _ = ready.Read(make([]byte, 1)) // from now on the leader survives terminate
	return &ProcessGroup{leader, lifeline}, nil
}

// Member puts a child into the group.
func (g *ProcessGroup) Member() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pgid: g.leader.Process.Pid}
}

// Terminate asks all members to end.
func (g *ProcessGroup) Terminate() error { return syscall.Kill(-g.leader.Process.Pid, syscall.SIGTERM) }

// Kill kills all members and the leader.
func (g *ProcessGroup) Kill() {
	_ = syscall.Kill(-g.leader.Process.Pid, syscall.SIGKILL) // the leader has not been waited for, so the number is still this group's
	g.lifeline.Close()
	_ = g.leader.Wait() // reports the signal
}
