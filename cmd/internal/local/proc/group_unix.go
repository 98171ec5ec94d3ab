//go:build unix

package proc

import (
	"crypto/rand"
	_ "embed"
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"time"
)

// OwnGroup returns the attributes that start a child in a new process group, or nil on systems without process groups.
func OwnGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// CPUTime returns the CPU time that this process has used, or 0 if the system does not report it.
func CPUTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// guard is a shell in a new process group that acts when its standard input ends, which also happens when this process
// gets SIGKILL.
type guard struct {
	*exec.Cmd
	lifeline io.Closer
}

// startGuard starts a script that prints a line once it ignores SIGTERM, and waits for that line.
func startGuard(script string, args ...string) (guard, error) {
	shell := exec.Command("/bin/sh", append([]string{"-c", script, "sh"}, args...)...)
	shell.SysProcAttr = OwnGroup()
	lifeline, err := shell.StdinPipe()
	if err != nil {
		return guard{}, err
	}
	ready, err := shell.StdoutPipe()
	if err == nil {
		err = shell.Start()
	}
	if err != nil {
		return guard{}, fmt.Errorf("start a process group: %w", err)
	}
	_, _ = ready.Read(make([]byte, 1))
	return guard{shell, lifeline}, nil
}

// kill kills the guard and its process group.
func (g guard) kill() {
	// The guard has not been reaped yet, so its PID cannot have been reused for another group.
	_ = syscall.Kill(-g.Process.Pid, syscall.SIGKILL)
	g.lifeline.Close()
	_ = g.Wait() // The error only says that it was killed.
}

//go:embed sweep.sh
var sweep string

const (
	// sweepGrace is the number of seconds in which the Go worker of a killed script can still give up its ranks.
	sweepGrace = "3"
	// sweepPatience limits the wait for the sweeper, which a process that is stuck in a driver can block.
	sweepPatience = 10 * time.Second
)

// ProcessGroup is a process group that does not outlive this process. Neither do descendants that have left the group,
// as torchrun's scripts do: they are found by a variable that they inherit.
type ProcessGroup struct {
	leader  guard  // kills the group
	sweeper guard  // kills the processes that have the variable
	mark    string // the name of the variable
}

// NewProcessGroup starts a process group that is killed when this process exits. It fails on systems other than Unix.
func NewProcessGroup() (*ProcessGroup, error) {
	leader, err := startGuard(`trap "" HUP INT TERM; echo; read -r _; kill -s KILL 0`)
	if err != nil {
		return nil, err
	}
	mark := "TRIBUTARY_GROUP_" + rand.Text()
	sweeper, err := startGuard(sweep, mark, sweepGrace)
	if err != nil {
		leader.kill()
		return nil, err
	}
	return &ProcessGroup{leader, sweeper, mark}, nil
}

// Add makes cmd start in the group. Call it after setting cmd.Env.
func (g *ProcessGroup) Add(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: g.leader.Process.Pid}
	cmd.Env = append(cmd.Environ(), g.mark+"=1")
}

// Terminate sends SIGTERM to all processes in the group.
func (g *ProcessGroup) Terminate() error { return syscall.Kill(-g.leader.Process.Pid, syscall.SIGTERM) }

// Kill kills all processes in the group, including its leader. Daemons that have left the group run on.
func (g *ProcessGroup) Kill() {
	g.leader.kill()
	g.sweeper.kill()
}

// KillAll replaces Kill for a command that had no chance to end its children. It also kills those outside of the group.
func (g *ProcessGroup) KillAll() {
	g.leader.kill()
	g.sweeper.lifeline.Close()
	giveUp := time.AfterFunc(sweepPatience, func() { _ = g.sweeper.Process.Kill() })
	defer giveUp.Stop()
	_ = g.sweeper.Wait() // Its status has no meaning.
}
