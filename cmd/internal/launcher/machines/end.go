package machines

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// whileRunning returns the duty of a launcher that has a plan, and has not stopped the jobs yet.
func (a *agreement) whileRunning() (Duty, error) {
	v := a.view
	if !a.own.Interrupted && v.Any(isInterrupted) {
		a.update(func(s *State) { s.Interrupted = true })
	}
	outdated := a.own.missedStop(v.stoppedTerm(a.own.Plan.Store)) || a.own.isSuperseded(a.latestStore(v, a.own.Plan.Run))
	if outdated && a.phase == Leaving {
		return Exit, nil
	} else if outdated {
		return Return, a.obstacle
	}
	switch shared, obstacle := a.sharedError(), a.lookForObstacle(); {
	case a.status.Duty == Stop:
		return Stop, a.status.Cause
	case a.phase == Leaving:
		return a.whileLeaving()
	case shared != nil && a.own.In(Starting, Ready):
		return Exit, shared
	case obstacle != nil:
		return a.recoverFrom(obstacle)
	case a.phase != Starting:
		return a.whileStaying()
	case a.own.Interrupted && a.mayTakeCopies():
	case a.own.Interrupted && a.cfg.UntilFinished:
		return Return, nil
	case v.Any(State.Ends):
		return Exit, ErrOthersEnded
	}
	return Work, nil
}

func isInterrupted(s State) bool { return s.Interrupted }

// startLimit is how long machines with a signal wait for a launcher that is still starting.
const startLimit = time.Minute

// mayTakeCopies reports whether a launcher should finish its start although the run stops, because its server can then
// take the checkpoint files of the machines that leave.
func (a *agreement) mayTakeCopies() bool {
	return a.view.HasMajority() && a.view.Any(State.HasNotice) && a.interrupted.read(a.now) < startLimit
}

func (a *agreement) sharedError() error { return a.view.SharedError(a.cfg.Place) }

// whileStaying returns the duty of a launcher whose broker and server are up.
func (a *agreement) whileStaying() (Duty, error) {
	v, cutOff := a.view, a.cutOff.read(a.now)
	seesAll := cutOff == 0 || cutOff > a.cfg.Wait // Without a majority, it may be cut off from machines that still train.
	switch {
	case v.Any(State.stopsRun):
		return Stop, nil
	case a.phase == Training:
	case v.Any(State.Ends), v.ScriptsEnded() && seesAll && !v.resumesScripts():
		return Stop, nil
	case a.cfg.Limit > 0 && cutOff > a.cfg.Limit+a.restoreWait():
		return Exit, fmt.Errorf("this machine has reached no majority of the brokers for %v", a.cfg.Limit)
	}
	return Work, nil
}

// whileLeaving returns the duty of a launcher that got a signal. If the job cannot continue without it, the run stops.
func (a *agreement) whileLeaving() (Duty, error) {
	if a.inPhase.read(a.now) < spread { // A scheduler signals all machines at once.
		return Wait, nil
	}
	why := a.view.whyStop(a.cfg.Place)
	if why == "" {
		return HandOver, nil
	}
	endsAnyway := a.view.Any(State.Ends)
	a.update(func(s *State) {
		s.stopRun(nil)
		s.Interrupted = s.Interrupted || !endsAnyway
	})
	return Stop, errors.New(why)
}

// whileClosing keeps a launcher until no other needs its broker and its server.
func (a *agreement) whileClosing() Duty {
	if !a.own.Interrupted && a.view.Any(isInterrupted) { // Its scripts saw the job stop before it heard of the signals.
		a.update(a.closeInterrupted)
	}
	resumed := func(s State) bool { return s.StoppedTerm >= a.own.Term }
	hasReceiver := a.view.Any(State.TakesCopies)
	copies := func(s State) bool { return hasReceiver && s.needsCopies() }
	if copies(a.own) {
		a.unneeded.restart(a.now)
		return Copy
	}
	busy := a.view.Where(func(s State) bool { return !s.In(Absent, Meeting, Closing) || copies(s) })
	if busy = slices.DeleteFunc(busy, func(place int) bool { return resumed(a.view[place]) }); len(busy) > 0 {
		a.status.Awaited = a.hosts.Names(busy) + " to end"
	}
	switch {
	case a.unneeded.held(len(busy) == 0, a.now) < spread/2: // The others must learn this launcher's last state.
		return Wait
	case a.own.Resumes && !a.own.Notice:
		return Return
	}
	return Exit
}
