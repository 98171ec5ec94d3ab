package machines

import (
	"errors"
	"fmt"
	"slices"
)

// With --min-machines, a new store needs only a part of the list. The absent machines count as lost with their disks, so
// they come in later as replacements do. rivals.go handles the case that they have a run of their own.

// LeastMachines returns the smallest value of --min-machines for a list of the given length.
func LeastMachines(size int) int { return max(2, mostBrokers(size)/2+1) }

// MinMachines returns the number of machines that a new store needs. It is the length of the list unless all present
// launchers have --min-machines.
func (v View) MinMachines() (needed int) {
	for _, s := range v {
		if s.isPresent() && s.MinMachines == 0 {
			return len(v)
		}
		needed = max(needed, s.MinMachines)
	}
	return needed
}

// IsLeftOut reports whether the machine at a place is absent, and the store was made without it.
func (v View) IsLeftOut(place int) bool {
	return !v[place].isPresent() && v.Any(func(s State) bool { return slices.Contains(s.Plan.Without, place) })
}

// LeftOut returns the places for which [View.IsLeftOut] holds.
func (v View) LeftOut() []int {
	return slices.DeleteFunc(v.In(Absent), func(place int) bool { return !v.IsLeftOut(place) })
}

// whyNoPart returns why the present launchers may not make a new store without the others, or nil if they may. They need
// a majority of the brokers' places, which no disjoint part of the list can have too.
func (m Machine) whyNoPart(v View) error {
	among := func(meets func(State) bool) string {
		return m.List.Names(v.Where(func(s State) bool { return s.isPresent() && meets(s) }))
	}
	present, brokers := len(v.Where(State.isPresent)), len(v[:v.Brokers()].Where(State.isPresent))
	if names := among(func(s State) bool { return s.MinMachines == 0 }); names != "" {
		return fmt.Errorf("the command on %s lacks that flag", names)
	}
	switch cut := among(func(s State) bool { return s.Reached < brokers }); {
	case v.startsOver():
		return errors.New("--fresh needs all machines")
	case present < v.MinMachines():
		return fmt.Errorf("only %d of %d machines are present", present, v.MinMachines())
	case brokers < v.Majority():
		return fmt.Errorf("%d of the first %d machines must be present, which run the brokers", v.Majority(), v.Brokers())
	case cut != "":
		return fmt.Errorf("some brokers do not answer %s", cut)
	case v.lacksBackup():
		return errors.New("no present machine has the file that --from names")
	case !v.Any(func(s State) bool { return s.Processes > 0 }):
		return errors.New("all present machines have -n 0")
	case v.knowsRun():
		return m.whyNoPartialRestore(v)
	}
	first := v[v.First(State.isPresent)]
	if names := among(func(s State) bool { return s.Processes != first.Processes || s.Ranks != first.Ranks }); names != "" {
		return fmt.Errorf("-n or --bundle on %s differs from that on %s, so the ranks of the absent machines are unknown", names, first.Host)
	}
	return nil
}

func (m Machine) whyNoPartialRestore(v View) error {
	return errors.New("the run has begun")
}

// planWithPart returns the plan with a new store that this launcher makes for the present machines, or nil.
func (a *agreement) planWithPart(v View) *Plan {
	m := a.cfg.At(a.hosts)
	isFirst := v.First(State.isPresent) == m.Place // Only one machine may name a new store.
	if !isFirst || v.In(Absent) == nil || v.Any(State.hasPlan) || v.Any(State.Ends) || m.mayResume(v) || m.whyNoPart(v) != nil ||
		errors.Is(a.unreached(), errClosedPort) || !a.hasWaitedForAbsent() {
		return nil
	}
	stored, err := m.storedPlan(v)
	if err != nil {
		return nil
	}
	leader := v.First(func(s State) bool { return s.Processes > 0 })
	if !v.knowsRun() { // A folder without a job may belong to a run that has one elsewhere, so this is another run.
		stored = Plan{Store: stored.Store, Trainers: len(v), Ranks: v[leader].Ranks, BeganWithPart: true}
	}
	plan := stored.withNewStore(v)
	plan.Trainers, plan.Leader, plan.Ranks = stored.Trainers, leader, stored.Ranks
	plan.Without = v.In(Absent)
	return &plan
}

// hasWaitedForAbsent reports whether it is time to continue without the absent machines.
func (a *agreement) hasWaitedForAbsent() bool {
	return a.now-a.arrival >= a.longWait()
}

// aboutPart returns the end of a line about absent machines, which says what --min-machines does about them.
func (a *agreement) aboutPart(v View) string {
	if a.own.MinMachines == 0 || v.HasMajority() || a.cfg.mayResume(v) {
		return ""
	}
	if why := a.cfg.At(a.hosts).whyNoPart(v); why != nil {
		return fmt.Sprintf("; --min-machines does not apply, because %v", why)
	}
	return fmt.Sprintf("; the present machines start when no other has come for %v (--wait)", a.longWait())
}

// hasMissedEnd reports whether this machine has never taken part, and can see that the job has finished without it.
func (a *agreement) hasMissedEnd() bool {
	if a.own.MinMachines == 0 || a.own.Fresh || a.cfg.Notes[a.cfg.Place].Term > 0 {
		return false
	}
	for _, note := range a.cfg.Notes { // A shared folder has the notes of the others.
		if note.End == Finished && note.Plan.Size == len(a.hosts) {
			return true
		}
	}
	return a.sawFinish
}

// noteRun brings [State.KnownRun] up to date, and remembers whether the run has finished.
func (a *agreement) noteRun() {
	a.sawFinish = a.sawFinish && !a.view.Any(State.Trains) || a.view.Any(func(s State) bool { return s.End == Finished })
	run := a.own.runWithJob()
	for _, s := range a.view {
		if other := s.runWithJob(); run == 0 && (!a.own.hasPlan() || other == a.own.Plan.Run) {
			run = other
		}
	}
	if run != 0 && run != a.own.KnownRun {
		a.update(func(s *State) { s.KnownRun = run })
	}
}

// runWithJob returns the run of the launcher's plan or folder if that is known to have a job, and otherwise 0.
func (s State) runWithJob() int64 {
	switch {
	case s.hasPlan() && s.Plan.Run == s.KnownRun:
		return s.Plan.Run
	case s.hasPlan(), s.Fresh, s.Holds.Jobless:
		return 0
	}
	return s.Holds.Plan.Run
}

// knowsRun reports whether a launcher knows that the run has a job.
func (v View) knowsRun() bool {
	return v.Any(func(s State) bool { return s.KnownRun != 0 || s.runWithJob() != 0 })
}
