package machines

import "errors"

// Without a store, `tributary stop` cannot reach the launchers through a job. It asks the one in its folder instead,
// which tells the others in its state, and in its greetings because no relay may be left.

// ErrDismissed ends a launcher with status 0.
var ErrDismissed = errors.New("tributary stop has ended the run")

// noteDismissal remembers that some launcher has been asked to end the run.
func (a *agreement) noteDismissal() {
	a.isDismissed = a.isDismissed || a.view.Any(func(s State) bool { return s.Dismisses })
	a.dismissed.held(a.isDismissed, a.now)
}

// whileDismissed returns the duty of a launcher whose run is given up. It returns "" if the usual duties apply, because
// the jobs can still stop at a checkpoint. If signals have stopped them, the launcher exits from the next handshake.
func (a *agreement) whileDismissed() (Duty, error) {
	v, waited := a.view, a.dismissed.read(a.now)
	mayBeUntold := a.own.Reached == 0 || v.Any(func(s State) bool { return s.isPresent() && !s.Dismisses })
	switch {
	case a.own.In(Leaving, Closing):
		return "", nil
	case a.own.Stays() && v.HasMajority() && !v.Any(func(s State) bool { return s.LacksParts }):
		if !a.own.Stops {
			a.update(StopsRun(nil).Apply)
		}
		return "", nil
	case waited <= spread, a.own.Dismisses && mayBeUntold && waited < Silence:
		return a.status.Duty, a.status.Cause
	}
	return Exit, ErrDismissed
}
