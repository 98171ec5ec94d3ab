package client

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// ErrStepTimeout ends a worker whose application has exceeded the job's timeouts.step. Its ranks have moved to other
// workers. Close the worker, and join again to resume.
var ErrStepTimeout = errors.New("the application exceeded timeouts.step")

const (
	leastFirstStep = 10 * time.Minute // A process's first step loads and compiles.
	// A step is unusually long after leastSlowStep, and after slowFactor times the usual step.
	leastSlowStep = time.Minute
	slowFactor    = 10
	usualOf       = 15 // The usual step is the median of this many.
)

// Stall says that an application has held a step for unusually long, or for too long.
type Stall struct {
	Step     uint64        // the number of updates before the step, as users count
	Rank     int           // the lowest rank that the application has not pushed
	Held     time.Duration // how long it has held the step, without waits for others
	Limit    time.Duration // how long it may hold the step; 0 means for ever
	TimedOut bool          // The limit is reached, and the application has lost its ranks.
}

// err returns the error of an application that has timed out.
func (s Stall) err() error {
	return fmt.Errorf("%w: it held step %d of rank %d for %v, and lost its ranks; raise that field if a step or a validation takes so long",
		ErrStepTimeout, s.Step, s.Rank, s.Limit)
}

// StepTimer measures how long one application holds work without pushing, or leaves ready work untaken. It is a pure
// state machine, which [Worker] drives. A driver of a [Session] reports the application's calls to it, and calls
// [Session.TimeStep] with every tick.
type StepTimer struct {
	Limit time.Duration // the job's timeouts.step; 0 means never

	stride   uint64 // the rounds in a step of a decentralized job, and otherwise 0
	step     uint64 // of the work that the application holds, as users count
	unpushed []int  // the ranks of that work which it has not pushed
	warm     bool   // The application has completed its first step.

	held     time.Duration
	lastLook time.Duration
	reported bool // The present step was reported as unusually long.

	recent [usualOf]time.Duration // how long the latest pushes took
	pushes int
}

// Took records that the application has received work. The zero Work means that it has dropped its work.
func (t *StepTimer) Took(w *Work, now time.Duration) {
	t.step = (max(w.Update, 1) - 1) * max(t.stride, 1)
	t.unpushed = append(t.unpushed[:0], w.Ranks...)
	if w.Evaluate {
		t.step = w.Update
		t.unpushed = append(t.unpushed, 0) // An evaluation has no rank.
	}
	t.restart(now)
}

// Pushed records that the application has pushed a rank, or has completed a learner's inner step.
func (t *StepTimer) Pushed(rank int, now time.Duration) {
	t.unpushed = slices.DeleteFunc(t.unpushed, func(r int) bool { return r == rank })
	t.warm = t.warm || len(t.unpushed) == 0
	t.recent[t.pushes%usualOf] = t.held
	t.pushes++
	t.restart(now)
}

// finishedRound records that the application's nodes have completed a round. Each round has the whole limit.
func (t *StepTimer) finishedRound(round uint64, now time.Duration) {
	t.step = round
	t.restart(now)
}

func (t *StepTimer) restart(now time.Duration) {
	t.held = 0
	t.lastLook = now
	t.reported = false
}

// readyWork is work that an application could take.
type readyWork struct {
	exists bool
	step   uint64 // as users count
	rank   int
}

// look adds the time since the last look, if the application has owed work and was not excused. Looks are due at the
// interval every. After a much longer gap the driver itself has stood still, as on a suspended machine. look returns a
// stall once when a step is unusually long, and again when it has timed out.
func (t *StepTimer) look(now, every time.Duration, excused bool, ready readyWork) (Stall, bool) {
	passed := now - t.lastLook
	t.lastLook = now
	if excused || passed > every+time.Second {
		return Stall{}, false
	}
	if len(t.unpushed) > 0 {
		ready = readyWork{true, t.step, t.unpushed[0]}
	}
	if !ready.exists {
		return Stall{}, false
	}
	t.held += passed
	s := Stall{Step: ready.step, Rank: ready.rank, Held: t.held, Limit: t.Limit}
	if s.Limit > 0 && !t.warm {
		s.Limit = max(s.Limit, leastFirstStep)
	}
	s.TimedOut = s.Limit > 0 && s.Held >= s.Limit
	slow := !t.reported && s.Held >= leastSlowStep && s.Held >= slowFactor*t.usual()
	t.reported = t.reported || slow
	return s, slow || s.TimedOut
}

// usual returns the median time of the latest pushes, or 0 before the first.
func (t *StepTimer) usual() time.Duration {
	recent, n := t.recent, min(t.pushes, usualOf)
	slices.Sort(recent[:n])
	return recent[max(0, n-1)/2]
}
