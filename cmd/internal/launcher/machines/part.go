package machines

import (
	"errors"
	"fmt"
	"slices"
	"time"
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

// LeftOut returns the absent machines that a launch does not wait for: those without which its store was made, or all of
// them if enough others are present, and the run has no job yet or is due to be restored.
func (v View) LeftOut() []int {
	absent := v.In(Absent)
	if (!v.knowsRun() || v.isRestoreDue() && v.Recovers()) && len(v)-len(absent) >= v.MinMachines() {
		return absent
	}
	without := v[max(0, v.First(State.hasPlan))].Plan.Without
	if absent = slices.DeleteFunc(absent, func(place int) bool { return !slices.Contains(without, place) }); len(absent) == 0 {
		return nil
	}
	return absent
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
	holder := v.First(func(s State) bool { return s.runWithJob() != 0 })
	_, why := v.setbackWithoutStore()
	switch lacking := v.Where(func(s State) bool { return s.isPresent() && !s.Recovers }); {
	case holder < 0:
		knows := v.First(func(s State) bool { return s.KnownRun != 0 })
		return fmt.Errorf("%s has met a run of which no present machine has a checkpoint; to give that run up, delete machine-N/%s in all folders",
			m.List[knows], MetFile)
	case v[holder].LatestPlan().Size != len(v):
		return errors.New("a list of another length needs all machines")
	case why != nil:
		return why
	case lacking != nil:
		return fmt.Errorf("a restore needs --until-finished, which the command on %s lacks", m.List.Names(lacking))
	}
	return nil
}

// setbackWithoutStore returns the greatest setback of a restore from the present machines, or why they may not do one.
func (v View) setbackWithoutStore() (greatest Setback, _ error) {
	run := v[max(0, v.First(func(s State) bool { return s.runWithJob() != 0 }))].runWithJob()
	jobs := Inventories(v, run)
	for _, s := range v { // Of some jobs, only the names may be left.
		for _, seen := range s.Seen {
			if !slices.ContainsFunc(jobs, func(i Inventory) bool { return i.Latest.Name == seen.Name }) && s.KnownRun == run {
				jobs = append(jobs, Inventory{Latest: JobFiles{SeenJob: seen}})
			}
		}
	}
	if jobs == nil {
		return Setback{}, errors.New("no present machine has a checkpoint")
	}
	for _, i := range jobs {
		s := Setback{Job: i.Latest.Name, From: i.Latest.Step, To: i.Restorable()}
		switch {
		case i.Latest.Private:
			return Setback{}, fmt.Errorf("job %q is private, and the absent machines may have spent more of its budget", s.Job)
		case s.To == 0 && (s.From > 0 || i.sources == nil): // A job without a checkpoint begins again from its record.
			return Setback{}, fmt.Errorf("the present machines have no complete checkpoint of job %q", s.Job)
		}
		for _, x := range i.sources {
			s.Took = max(s.Took, (time.Duration(max(s.From, s.To)-s.To) * x.files.StepTime).Round(time.Second))
		}
		if greatest.Job == "" || s.Took > greatest.Took {
			greatest = s
		}
	}
	return greatest, nil
}

// noteSetback brings [State.RestoreDue] up to date. The wait begins again whenever other steps would be lost.
func (a *agreement) noteSetback() {
	var s Setback
	if a.own.MinMachines > 0 && !a.view.IsOpen() {
		s, _ = a.view.setbackWithoutStore()
	}
	waited := a.sameSetback.held(s.Job == a.setback.Job && s.From == a.setback.From && s.To == a.setback.To, a.now)
	a.setback = s
	if due := s.Job != "" && waited >= s.Wait(); due != a.own.RestoreDue {
		a.update(func(s *State) { s.RestoreDue = due })
	}
}

// restoreWait returns how long the present machines wait before they restore the jobs, or 0 if they cannot. A launcher
// must not give up meanwhile.
func (a *agreement) restoreWait() time.Duration {
	if a.setback.Job == "" || a.cfg.At(a.hosts).whyNoPart(a.view.withoutFlags()) != nil {
		return 0
	}
	return a.setback.Wait()
}

// IsOpen reports whether the store has its majority, and a launcher has restored or resumed the jobs in it.
func (v View) IsOpen() bool {
	return v.HasMajority() && v.Any(func(s State) bool { return s.Job != "" })
}

func (v View) isRestoreDue() bool { return v.Any(func(s State) bool { return s.RestoreDue }) }

// mayGiveUpStore reports whether a launch has lost its majority, and the present machines could make a new store.
func (a *agreement) mayGiveUpStore() bool {
	v := a.view
	if a.own.MinMachines == 0 || v.HasMajority() || v.Any(func(s State) bool { return s.Phase == Leaving || s.Ends() }) {
		return false
	}
	return a.cfg.At(a.hosts).whyNoPart(v.withoutFlags()) == nil && (v.isRestoreDue() || !v.knowsRun())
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
	if a.view.knowsRun() {
		return a.view.isRestoreDue() && a.noArrival.read(a.now) >= patience && a.leavers() == nil
	}
	return a.noArrival.read(a.now) >= a.longWait()
}

// aboutPart returns the end of a line about absent machines, which says what --min-machines does about them.
func (a *agreement) aboutPart(v View) string {
	if a.own.MinMachines == 0 || v.HasMajority() || a.cfg.mayResume(v) {
		return ""
	}
	if why := a.cfg.At(a.hosts).whyNoPart(v); why != nil {
		return fmt.Sprintf("; --min-machines does not apply, because %v", why)
	}
	if v.knowsRun() {
		return fmt.Sprintf("; after %v the present machines restore job %q at step %d", a.setback.Wait(), a.setback.Job, a.setback.To)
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
	if run != 0 && run != a.own.KnownRun && a.status.Duty != Exit { // The cause of an exit may depend on it.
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
