package machines

import (
	"fmt"
	"slices"
)

// Machines that make a store with --min-machines cannot know what the absent ones have. Behind a partition, those may
// train the run with its older store, or have a run of which the present ones have never heard. Such sides are rivals.
// Their launchers must not exchange holders or states, because the later store would then end the other. Instead, both
// ends of a greeting apply [side.givesWayTo], and the loser tells its side.

// side describes the store to which a launcher belongs. It is zero if the launcher has no run, or wants to start over.
type side struct {
	Run, Store int64
	Trains     bool `json:",omitzero"` // Scripts run, and have the store's majority and all parts of the checkpoint.

	HasJob       bool    `json:",omitzero"`
	PartialRun   bool    `json:",omitzero"` // See [Plan.BeganWithPart].
	PartialStore bool    `json:",omitzero"` // See [Plan.Without].
	Deletes      []int64 `json:",omitzero"` // See [Plan.Deletes].
	Beaten       []int64 `json:",omitzero"` // See [Note.Beaten].
	YieldsTo     int64   `json:",omitzero"` // the run to which the side has begun to give way
}

// givesWayTo reports whether s must end for the sake of the other side.
func (s side) givesWayTo(other side) bool {
	switch {
	case s.Run == 0 || other.Run == 0:
		return false
	case s.Run == other.Run:
		return s.PartialStore && s.Store > other.Store && (other.Trains || !s.Trains && slices.Contains(other.Beaten, s.Store))
	case !s.PartialRun && !other.PartialRun, slices.Contains(s.Deletes, other.Run), slices.Contains(other.Deletes, s.Run):
		return false
	case s.YieldsTo == other.Run || other.YieldsTo == s.Run: // The loser may have got its job since, and must not win with it.
		return s.YieldsTo == other.Run
	case s.HasJob != other.HasJob:
		return other.HasJob
	case s.PartialRun != other.PartialRun:
		return s.PartialRun
	}
	return s.Run > other.Run
}

func (s side) isRivalOf(other side) bool { return s.givesWayTo(other) || other.givesWayTo(s) }

// side returns the side of the launcher's plan or folder. Only the launcher itself can tell whether that trains.
func (s State) side() side {
	plan, hasJob := s.LatestPlan(), s.runWithJob() != 0
	if !s.hasPlan() && !hasJob {
		return side{}
	}
	return side{Run: plan.Run, Store: plan.Store, HasJob: hasJob, PartialRun: plan.BeganWithPart, PartialStore: plan.Without != nil,
		Deletes: plan.Deletes, Beaten: s.Holds.Beaten, YieldsTo: s.GivesWayTo.Side.Run}
}

// side returns this launcher's side. It is the one that it has heard of if it has none, or if that has a later store.
func (x *exchange) side() side {
	own := x.own.side()
	isBeaten := x.own.hasBeaten(x.heard.Store) && x.holders.latestStore() != x.heard.Store // Otherwise it runs after all.
	if own.Run == 0 || own.Run == x.heard.Run && own.Store < x.heard.Store && !isBeaten {
		return x.heard
	}
	stalls := !x.view.HasMajority() || x.view.Any(func(s State) bool { return s.LacksParts || s.Ends() })
	own.Trains = x.own.hasPlan() && !stalls && x.view.Any(State.Trains)
	return own
}

// hear notes the side of a launcher that is no rival. This launcher passes on what it learns there, so it belongs to it.
func (x *exchange) hear(other side) {
	switch own := x.side(); {
	case other.Run == 0, own.Run != 0 && own.Run != other.Run, other.Store < own.Store:
	default:
		x.heard = other
		x.heard.Trains = false
		x.heard.HasJob = other.HasJob || own.HasJob
		x.sideUnseen.restart(x.now)
	}
}

// forgetSide forgets a side of which no launcher has been seen for a while.
func (x *exchange) forgetSide() {
	isHeard := func(s State) bool { return s.LatestPlan().Store == x.heard.Store }
	if x.sideUnseen.held(!x.view.Any(isHeard) && x.holders.latestStore() != x.heard.Store, x.now) > findWithin {
		x.heard = side{}
	}
}

// Rival is a launcher on the side to which another one gives way.
type Rival struct {
	Host string
	Side side
}

// meetsRival reports whether the other launcher of a greeting is on a rival side, and notes if this one must give way.
func (x *exchange) meetsRival(own side, other hello) bool {
	if own.givesWayTo(other.Side) {
		x.giveWayTo(Rival{other.Name, other.Side})
	}
	if other.Side.Run == own.Run && other.Side.givesWayTo(own) {
		x.addBeaten(other.Side.Store)
	}
	return own.isRivalOf(other.Side) || x.hasLeft(other.Side)
}

// mostBeaten is the limit on the length of [Note.Beaten].
const mostBeaten = 16

// addBeaten adds stores to this launcher's [Holding.Beaten], which keeps the latest ones.
func (x *exchange) addBeaten(stores ...int64) {
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(x.own.Holds.Beaten, stores))))
	if all = all[max(0, len(all)-mostBeaten):]; !slices.Equal(all, x.own.Holds.Beaten) {
		x.update(func(s *State) { s.Holds.Beaten = all })
	}
}

// shareBeaten makes all machines remember a store that has given way to one of them.
func (x *exchange) shareBeaten() {
	for _, s := range x.view {
		if s.Holds.Beaten != nil {
			x.addBeaten(s.Holds.Beaten...)
		}
	}
}

// hasBeaten reports whether a later store has given way to that of the launcher's plan or folder.
func (s State) hasBeaten(store int64) bool {
	return slices.Contains(s.Holds.Beaten, store) && store > s.LatestPlan().Store
}

// hasLeft reports whether a side is the one that this machine has just left. Its other launchers need a moment to do the
// same, and would otherwise pass it back and forth.
func (x *exchange) hasLeft(s side) bool {
	return x.now < 2*Silence && s.givesWayTo(x.cfg.GaveWayTo.Side)
}

func (x *exchange) giveWayTo(r Rival) {
	if x.own.GivesWayTo.Host == "" {
		x.givingWay.restart(x.now)
		x.update(func(s *State) { s.GivesWayTo = r })
	}
}

// admits reports whether this launcher may use a state that has arrived. A launcher can change its side after the
// greeting. Its link then ends, and the next greeting decides.
func (x *exchange) admits(s State) bool {
	own := x.side()
	if own.isRivalOf(s.side()) || x.hasLeft(s.side()) {
		return false
	}
	if own.givesWayTo(s.GivesWayTo.Side) {
		x.giveWayTo(s.GivesWayTo)
	}
	x.hear(s.side())
	return true
}

// GaveWayError ends the part of a launcher on a side that has given way. The launcher may join the other side as a new one,
// once it has called [Folder.SetAside].
type GaveWayError struct{ Rival }

func (e *GaveWayError) Error() string {
	return fmt.Sprintf("the run was started or restored without %s, which has continued it meanwhile", e.Host)
}

// whileGivingWay returns the duty of a launcher on a side that gives way. It returns "" if the usual duties apply, because
// the launchers stop a second run at a checkpoint.
func (a *agreement) whileGivingWay() (Duty, error) {
	rival, own := a.own.GivesWayTo, a.own.side()
	var why error = &GaveWayError{rival}
	if own.HasJob && own.Run != rival.Side.Run {
		why = fmt.Errorf("this run began with --min-machines, and %s has an earlier one, so this one ends, and both folders are kept; "+
			"move the folders of the unwanted run away, and start the same command again", rival.Host)
		if a.own.Stays() && a.own.Error == "" {
			a.update(StopsRun(why).Apply)
		}
		if !a.own.In(Meeting, Starting) {
			return "", nil
		}
	}
	if a.givingWay.read(a.now) <= spread { // The others of this side must learn of it.
		return a.status.Duty, a.status.Cause
	}
	return Exit, why
}
