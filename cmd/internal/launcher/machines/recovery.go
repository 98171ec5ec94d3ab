package machines

import (
	"errors"
	"time"
)

// These are the reasons why a run cannot continue although every place is taken.
var (
	errStoreLost = errors.New("the new machines lack the brokers' store")
	errPartsLost = errors.New("no machine has all parts of the latest checkpoint")
)

var errTriedOnce = errors.New("parts of the checkpoint are missing again, and the job has made no step since it was restored: " +
	"check the machines' disks and logs")

// obstacle returns why the run cannot continue without a restore, or nil. It also returns for how long that
// may be part of a normal start: a launcher must first be admitted, and a server must first list its files.
func (v View) obstacle() (grace time.Duration, why error) {
	switch brokers := v.Brokers(); {
	case v.Setback().Due && v.MayRestoreWithoutAbsent():
		return patience, errPartsAbsent
	case v.Any(func(s State) bool { return !s.isPresent() || s.Phase == Leaving || s.Ends() || s.Reached < brokers }):
		return 0, nil
	case !v.HasMajority():
		return patience, errStoreLost
	case len(v.Where(State.Stays)) == len(v) && v.Any(func(s State) bool { return s.LacksParts && s.Job != "" }):
		return 2 * patience, errPartsLost
	}
	return 0, nil
}

// lostStore returns the brokers' places at which machines without a store wait, if these are the majority.
func (v View) lostStore() []int {
	empty := v[:v.Brokers()].Where(func(s State) bool { return s.Phase == Meeting && !s.Holds.Store })
	if len(empty) < v.Majority() {
		return nil
	}
	return empty
}

// allStarted reports whether every launcher that has a plan meets a condition.
func (v View) allStarted(meets func(State) bool) bool {
	return !v.Any(func(s State) bool { return s.hasPlan() && !meets(s) })
}

// lookForObstacle tells the others whether this launcher is ready to give up the present launch. It returns the reason
// once all are. Each judges for itself, because one may still hear the machines that the others miss.
func (a *agreement) lookForObstacle() error {
	if a.own.Recovered && a.view.Any(func(s State) bool { return s.Advanced }) {
		a.update(func(s *State) { s.Recovered = false })
	}
	grace, why := a.view.obstacle()
	if why == nil && a.mayGiveUpStore() {
		grace, why = patience, errStoreLost
	}
	stuck := a.obstructed.held(why != nil && why == a.obstacle, a.now) > grace && a.own.Recovers
	a.obstacle = why
	if stuck != a.own.Stuck {
		a.update(func(s *State) { s.Stuck = stuck })
	}
	if stuck && a.view.allStarted(func(s State) bool { return s.Stuck }) {
		return why
	}
	return nil
}

// recoverFrom returns the duty of a launcher whose run cannot continue for the given reason.
func (a *agreement) recoverFrom(why error) (Duty, error) {
	if why == errPartsLost && a.view.Any(func(s State) bool { return s.Recovered }) {
		a.update(StopsRun(errTriedOnce).Apply)
		return Stop, nil
	}
	a.update(func(s *State) { s.ClosedTerm = a.holders.latestTerm() }) // The others follow, as after a stop that they have missed.
	return Return, why
}

// latestStore returns the latest store that this launcher has heard of, or that a folder of the given run has.
func (x *exchange) latestStore(v View, run int64) int64 {
	latest := x.holders.latestStore()
	for _, s := range v {
		if s.Holds.Plan.Run == run {
			latest = max(latest, s.Holds.Plan.Store)
		}
	}
	return latest
}
