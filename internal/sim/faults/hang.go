package faults

import (
	"errors"
	"time"

	"tributary/internal/client"
)

// stepTimeout is timeouts.step in the plans whose applications hang.
const stepTimeout = 2 * time.Second

// drawHangs lets the applications of some plans hang.
func (p *Plan) drawHangs(d *dice) {
	if d.chance(0.15) {
		p.Faults.Hang = 0.05
	}
}

// hang is the state of an application that may hang.
type hang struct {
	timer    client.StepTimer
	warm     bool // The application has completed a step, so the short timeout applies.
	hangs    bool
	timedOut bool
}

// orHang returns a function that calls next, or lets the application hang. It then returns in time, or only after
// its timeout. Heartbeats and all other messages continue meanwhile.
func (x *worker) orHang(next func()) func() {
	w := x.w
	return func() {
		if w.plan.Faults.Hang == 0 || !x.hang.warm || !w.bad(w.plan.Faults.Hang) {
			next()
			return
		}
		w.log(x.name, "hangs")
		x.hang.hangs = true
		if w.chance(0.3) {
			x.after(w.between(0, stepTimeout/3), func() {
				x.hang.hangs = false
				next()
			})
		}
	}
}

// notePush tells the timer of a push.
func (x *worker) notePush(rank int) {
	x.hang.timer.Pushed(rank, x.clock())
	x.hang.warm = x.hang.warm || !x.busy
}

// timeStep runs the application's timer. A process that has timed out lives on until its application has returned.
func (x *worker) timeStep() {
	w := x.w
	if w.plan.Faults.Hang == 0 || x.session.Plan() == nil {
		return
	}
	x.hang.timer.Limit = x.session.Plan().StepTimeout
	stall, outs := x.session.TimeStep(&x.hang.timer, !x.hang.hangs, x.clock())
	if stall == nil || !stall.TimedOut {
		return
	}
	w.counts.StepTimeouts++
	w.log(x.name, "times out in step", stall.Step)
	x.hang.timedOut = true
	x.sendAll(outs)
	x.after(w.between(0, 3*time.Second), x.returnLate)
}

// returnLate pushes wrong gradients after the timeout, which must not count, and restarts the process.
func (x *worker) returnLate() {
	for _, rank := range x.todo.Ranks {
		outs, err := x.session.Push(x.contribution(rank, []byte("late")), x.clock())
		if !errors.Is(err, client.ErrStepTimeout) || len(outs) > 0 {
			x.w.fail("%s pushes rank %d after its timeout: %v", x.name, rank, err)
		}
	}
	x.end()
	x.w.after(x.w.between(50*time.Millisecond, 2*time.Second), x.node.restart)
}
