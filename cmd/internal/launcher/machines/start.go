package machines

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// patience is how long a run that could resume with a majority waits for the other machines.
const patience = 5 * time.Second

// whileMeeting adopts a plan as soon as there is one, and returns the duty of a launcher that had none.
func (a *agreement) whileMeeting() (Duty, error) {
	if err := a.refusal(); err != nil {
		return Exit, err
	}
	if present := len(a.view.Where(State.isPresent)); present != a.present || a.view.Any(State.Ends) || a.own.Locked {
		a.present = present
		a.noArrival.restart(a.now)
	}
	if a.failure != nil {
		if a.disagreed.read(a.now) > 2*spread { // The others must come to the same error.
			return Exit, a.failure
		}
		return Wait, nil
	}
	plan, err := a.plan()
	switch {
	case plan != nil:
		a.adopt(*plan)
		return Work, nil
	case a.disagreed.held(err != nil, a.now) > spread: // Until then, machines that train may still appear.
		a.failure = err
	}
	return a.keepWaiting()
}

// refusal returns an error if a new launcher differs from one that came earlier, or if its place is occupied.
func (a *agreement) refusal() error {
	if a.own.hasStarted() {
		return nil
	}
	for _, c := range a.contacts {
		if c.vote != denied {
			continue
		}
		if rival := c.states[a.cfg.Place].Host; rival != a.own.Host {
			return fmt.Errorf("the lists differ: entry %d is %s here, but %s has that entry and answers; "+
				"put this machine into the entry of a lost one", a.cfg.Place+1, a.own.Host, rival)
		}
		return fmt.Errorf("another launcher is connected as %s: was the command started twice?", a.own.Host)
	}
	return a.disputes.refusal
}

// plan returns the plan with which this launcher may start now, or nil.
func (a *agreement) plan() (*Plan, error) {
	if a.own.Locked {
		return nil, nil
	}
	v := a.view.withoutSpentFlags()
	plan, err := a.cfg.At(a.hosts).Decide(v, a.noArrival.read(a.now) < patience)
	if plan == nil && err == nil && a.own.MinMachines > 0 {
		plan = a.planWithPart(v)
	}
	if plan == nil || v.Any(State.hasPlan) && !a.admitted(plan.Store) {
		return nil, err
	}
	latest := a.latestStore(v, plan.Run)
	if isNew := !v.Any(func(s State) bool { return s.Plan.Store == plan.Store || s.Holds.Plan.Store == plan.Store }); isNew {
		plan.Store = storeAfter(latest, plan.Store)
	}
	if plan.Store < latest { // Other machines run with a later store.
		return nil, nil
	}
	return plan, nil
}

// withoutSpentFlags returns the view without --fresh and --from if the launch goes on, so that they have had their effect.
func (v View) withoutSpentFlags() View {
	if v.Any(State.waitsToResume) {
		return v.withoutFlags()
	}
	return v
}

func (v View) withoutFlags() View {
	v = slices.Clone(v)
	for place := range v {
		v[place].Fresh, v[place].From = false, false
	}
	return v
}

// admitted reports whether a majority of the brokers' launchers grants this launcher its place in a running store.
// Newcomers have no vote, not even for themselves, since the machines that they replace may only be cut off.
func (a *agreement) admitted(store int64) bool {
	votes := 0
	for place, c := range a.contacts {
		voter := a.view[place]
		founder := a.view.Any(func(s State) bool { return slices.Contains(s.Founders, voter.Started) })
		if c.vote == granted && c.host == voter.Host && (founder || a.holders.continues(place, voter, store)) && !a.isContested(place) {
			votes++
		}
	}
	return votes >= a.view.Majority()
}

// isContested reports whether a relay grants a place to a rival of its holder. The holder then has no vote, because it
// may have been replaced a moment ago. Two such holders could each form a majority with the other's replacement.
func (a *agreement) isContested(place int) bool {
	return slices.ContainsFunc(a.contacts, func(c contact) bool {
		if c.states == nil {
			return false
		}
		s := c.states[place]
		return s.isPresent() && !s.hasStarted() && !s.Locked && s.Host != a.view[place].Host
	})
}

// adopt starts a new term of this launcher's place, with the plan.
func (a *agreement) adopt(plan Plan) {
	v := a.view
	a.status.Late = v.Any(func(s State) bool { return s.Job != "" })
	a.status.Joined = a.status.Late || v.Any(func(s State) bool { return s.hasStarted() && !s.Fresh })
	var founders []int64
	if !v.Any(State.hasPlan) {
		for _, place := range v[:len(a.contacts)].Where(State.isPresent) {
			founders = append(founders, v[place].Started)
		}
	}
	if slices.Contains(plan.Deletes, a.own.Holds.Plan.Run) {
		a.former.clear()
	}
	for place, host := range a.hosts {
		a.learn(place, holder{Host: host, Term: 1})
	}
	a.update(func(s *State) {
		s.begin(plan, a.cfg.Place < plan.BrokerCount())
		s.Founders = founders
		s.Replaces = false
		s.Recovered = s.Recovered && !a.status.Late // It may have given up alone, and the others have not restored anything.
		s.KnownRun = 0
		if v.withoutSpentFlags().Any(func(s State) bool { return s.runWithJob() == plan.Run }) {
			s.KnownRun = plan.Run
		}
		s.StoppedTerm = v.stoppedTerm(plan.Store)
		s.Term = max(s.Started+int64(a.now), a.holders.latestTerm()+1, s.StoppedTerm+1, s.Holds.Term+1,
			a.cfg.Notes[a.cfg.Place].LatestTerm+1)
	})
	a.learn(a.cfg.Place, a.own.holder())
}

// keepWaiting says what the launcher waits for, unless it has waited long enough.
func (a *agreement) keepWaiting() (Duty, error) {
	a.status.Awaited = a.awaited()
	resumes := a.own.hasStarted() || a.cfg.UntilFinished && !a.beginsNewRun()
	switch limit := a.cfg.Limit; {
	case resumes && limit > 0 && a.inPhase.read(a.now) > max(limit, 2*patience)+a.restoreWait():
		return Exit, fmt.Errorf("the job is unfinished, and this machine has waited for the step timeout of %v for %s", limit, a.status.Awaited)
	case a.noArrival.read(a.now) <= a.longWait() || a.own.hasStarted():
		return Wait, nil
	}
	if err := a.whyGiveUp(); err != nil {
		return Exit, err
	}
	if a.beginsNewRun() && a.mayHaveEnded() && a.own.MinMachines == 0 {
		a.status.Awaited += "; if the job has already ended there, this machine has come too late: end it with Ctrl-C"
	}
	return Wait, nil
}

func (a *agreement) longWait() time.Duration { return max(a.cfg.Wait, 2*patience) }

// awaited says what keeps the launcher from starting.
func (a *agreement) awaited() string {
	v, names := a.view, a.hosts.Names
	if ending := v.Where(State.Ends); ending != nil {
		return "the end of the previous launch on " + names(ending)
	}
	if i := slices.IndexFunc(a.contacts, func(c contact) bool { return c.vote == deferred }); i >= 0 {
		return fmt.Sprintf("the earlier launcher on %s to end, or to be silent for %v", a.contacts[i].states[a.cfg.Place].Host, Silence)
	}
	missing, why := v.In(Absent), a.unreached()
	switch {
	case errors.Is(why, errClosedPort), missing == nil && why != nil:
		return fmt.Sprintf("a connection: %v; %s", why, a.portsAdvice())
	case missing == nil && v.Any(State.hasPlan) && !v.HasMajority():
		return names(v.Where(State.hasPlan)) + " to give up the lost brokers, and to restore the job with this machine"
	case missing == nil:
		cut := v.Where(func(s State) bool { return s.Reached < len(a.contacts) })
		return fmt.Sprintf("%s to reach all brokers; %s", cmp.Or(names(cut), a.hosts[0]), a.portsAdvice())
	case why != nil:
		return fmt.Sprintf("%s: start the same command there (%v)%s", names(missing), why, a.aboutPart(v.withoutSpentFlags()))
	}
	return names(missing) + ": start the same command there" + a.aboutPart(v.withoutSpentFlags())
}

func (a *agreement) portsAdvice() string {
	return fmt.Sprintf("open the TCP ports %d to %d between all machines", a.cfg.Port, a.cfg.Port+LauncherPort)
}

// unreached returns why this launcher lacks a connection to a broker's machine, or nil. A closed port comes first.
func (a *agreement) unreached() (why error) {
	for _, c := range a.contacts {
		if why == nil || errors.Is(c.err, errClosedPort) {
			why = a.cfg.explain(c.host, c.err)
		}
	}
	return why
}

// beginsNewRun reports whether this machine knows of no run with a list of this length that it should resume.
func (a *agreement) beginsNewRun() bool {
	return a.own.Fresh || a.cfg.Notes[a.cfg.Place].Plan.Size != len(a.hosts)
}

// mayHaveEnded reports whether machines are missing, and none of the others shows that the run goes on.
func (a *agreement) mayHaveEnded() bool {
	return a.view.In(Absent) != nil && !a.view.Any(State.hasStarted)
}

// whyGiveUp returns an error if a launcher that has waited for --wait has no reason to expect a change. It does expect
// one for a new run, for a run that all machines have stopped together, and under --until-finished.
func (a *agreement) whyGiveUp() error {
	if why := a.unreached(); errors.Is(why, errClosedPort) {
		return fmt.Errorf("%w: %s", why, a.portsAdvice())
	}
	advice := fmt.Sprintf("start the same command on all machines within %v (--wait)", a.longWait())
	switch {
	case !a.mayHaveEnded():
		return nil
	case a.hasMissedEnd():
		return fmt.Errorf("%w; to run the script again, %s", ErrTooLate, advice)
	case a.beginsNewRun(), a.own.MinMachines > 0 && !a.view.knowsRun():
		return nil
	}
	own := a.cfg.Notes[a.cfg.Place]
	for _, note := range a.cfg.Notes {
		resumedSince := a.cfg.UntilFinished && note.Term > own.Term
		if note.End == Finished && (own.End != Stopped || resumedSince) {
			return fmt.Errorf("%w; to run the script again, %s", ErrTooLate, advice)
		}
	}
	if own.End == Stopped || a.cfg.UntilFinished {
		return nil
	}
	return fmt.Errorf("no answer from %s, so this machine has probably come too late, and the job has ended; "+
		"if it has not, %s", a.hosts.Names(a.view.In(Absent)), advice)
}
