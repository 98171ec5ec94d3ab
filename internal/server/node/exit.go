package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"tributary/comm"
	"tributary/internal/server/ctl"
	"tributary/internal/server/host"
)

// ErrStepsLost is wrapped by the error of [Node.Leave] if a job rolls back when the node exits.
var ErrStepsLost = errors.New("committed steps are lost")

var errMoveStalled = errors.New("no checkpoint file is being written or copied")

// brokerPatience is how long a node with unsaved steps waits for a broker. It covers the change to another one.
const brokerPatience = 10 * time.Second

// SetNotice says when the node's machine will be lost. [Node.Leave] then lets each job finish its step first, if the step
// and the move can both end in time. The notice never cuts a move short.
func (n *Node) SetNotice(lostAt time.Time) { n.lostAt.Store(&lostAt) }

// Leave moves the node's jobs to other servers. Call it before canceling [Node.Run]. If there is no other server, jobs
// stop at a checkpoint and resume when a server returns.
//
// It waits until ctx is done or, if ctx has no deadline, as long as checkpoint files are written or copied. Without a
// broker it gives up with [comm.ErrDisconnected]. An error lists the remaining jobs, which will see the node's exit as
// a failure.
func (n *Node) Leave(ctx context.Context) error {
	_, hasDeadline := ctx.Deadline()
	for connectedAt := time.Now(); ; ctl.Sleep(ctx, 20*time.Millisecond) {
		left := n.leave(exits)
		if len(left.Needs) == 0 {
			return nil
		}
		losses, stalled := n.surveyExit()
		var why error
		switch {
		case ctx.Err() != nil:
			why = context.Cause(ctx)
		case stalled && !hasDeadline:
			why = errMoveStalled
		case n.opts.Control.Connected():
			connectedAt = time.Now()
		case losses == nil || time.Since(connectedAt) > brokerPatience:
			why = comm.ErrDisconnected
		}
		if why != nil {
			return n.exitError(left, losses, why)
		}
	}
}

// surveyExit describes the rollbacks that an exit would cause now, and reports whether all remaining moves have stalled.
func (n *Node) surveyExit() (losses []string, stalled bool) {
	moving := false
	for _, d := range n.hosts() {
		d.look(func(h *host.Host) {
			if h.Holds() == "" {
				return
			}
			r, led := d.job, h.Ledger()
			reached := r.progress.in(led.Timeline)
			if h.LosesSteps(reached) {
				losses = append(losses, fmt.Sprintf("job %q goes back from step %d to step %d",
					r.rec.Name, r.pipe.Progress(reached), r.pipe.Progress(led.SavedSteps())))
			}
			if h.MoveStalled(reached) {
				stalled = true
			} else {
				moving = true
			}
		})
	}
	return losses, stalled && !moving
}

func (n *Node) exitError(left ctl.Drained, losses []string, why error) error {
	err := fmt.Errorf("node %s leaves although %s: %w", n.opts.Name, strings.Join(left.Needs, ", and "), why)
	if left.Trouble != "" {
		err = fmt.Errorf("%w; %s", err, left.Trouble)
	}
	if losses != nil {
		err = fmt.Errorf("%w: %s; %w", ErrStepsLost, strings.Join(losses, ", and "), err)
	}
	return err
}
