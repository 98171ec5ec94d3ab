package machines

// This file has every change of a launcher's phase. docs/internals/architecture.md shows them as a table.

// Phase says how far a launcher has come.
type Phase string

// These are the phases of a launcher, in their usual order.
const (
	Absent   Phase = ""
	Meeting  Phase = "meeting"  // It waits for the others, and has changed nothing.
	Starting Phase = "starting" // It has a plan, and starts its broker and its server.
	Ready    Phase = "ready"    // Both are up, and it waits until the jobs have been restored and resumed.
	Training Phase = "training" // Its scripts run.
	Serving  Phase = "serving"  // It runs no script, or none any more.
	Leaving  Phase = "leaving"  // It got a signal.
	Closing  Phase = "closing"  // It needs the others no more, and ends when they say the same.
)

// firstState returns the state with which a launcher meets the others. own has its flags and the time of its start.
func firstState(cfg Config, own State) State {
	own.Phase, own.Host, own.Recovers = Meeting, cfg.Name(), cfg.UntilFinished
	return own
}

// begin leaves the handshake with a plan.
func (s *State) begin(plan Plan, hasBroker bool) {
	s.Phase, s.Plan, s.Store = Starting, plan, plan.Store
	s.EmptyBroker = hasBroker && !(s.Holds.Store && s.Holds.Plan.Store == plan.Store)
}

// PartsStarted says that the machine's broker and server are up.
func PartsStarted() Event { return Event{func(s *State) { s.Phase = Ready }} }

// OnlyServes says that the machine starts no scripts for now.
func OnlyServes() Event { return Event{func(s *State) { s.Phase = Serving }} }

// ScriptsStarted says that the machine's scripts run, for the first time or after they have failed.
func ScriptsStarted() Event { return Event{func(s *State) { s.Phase, s.Failed = Training, false }} }

// Outcome says how the scripts of a machine have ended.
type Outcome struct {
	Err      error
	Hopeless bool // Err ends the whole run.
	Halt     Halt
}

// ScriptsEnded says that the machine keeps serving without its scripts.
func ScriptsEnded(o Outcome) Event {
	return Event{func(s *State) {
		s.Phase, s.Succeeded, s.Failed, s.Halt = Serving, o.Err == nil, o.Err != nil, o.Halt
		if o.Hopeless {
			s.stopRun(o.Err)
		}
	}}
}

// Excluded publishes an exclusion and its effect on this launcher in one change, so that no other sees all scripts ended.
// A launcher that has waited for it trains again, unless it is the excluded one.
func Excluded(e Exclusion) Event {
	return Event{func(s *State) {
		waited := s.AwaitsResume()
		if s.Exclusion = e; !waited {
			return
		}
		s.Halt, s.Succeeded, s.Failed = Halt{}, false, false
		if !e.Excludes(*s) {
			s.Phase = Training
		}
	}}
}

// Leaves says that a launcher whose parts are up has got a signal.
func Leaves() Event { return Event{func(s *State) { s.Phase = Leaving }} }

// finish enters the phase Closing. failed is true if the launcher will exit with an error.
func (a *agreement) finish(end End, failed bool) {
	a.mayResume = a.cfg.UntilFinished && end != Finished && !failed
	a.finishedTerm = a.holders.latestTerm()
	a.update(func(s *State) {
		s.Notice = s.HasNotice()
		s.Phase = Closing
		s.End = end
		if s.Interrupted {
			a.closeInterrupted(s)
		}
	})
}

// closeInterrupted notes in the state of a closing launcher that signals have stopped the run.
func (a *agreement) closeInterrupted(s *State) {
	s.Interrupted = true
	s.Resumes = a.mayResume
	if s.End == Stopped {
		s.ClosedTerm = a.finishedTerm
	}
}

// meetAgain returns to the handshake. The launcher keeps its place, and its folder has the given content.
func (a *agreement) meetAgain(holds Holding) {
	stopped := max(a.view.stoppedTerm(a.own.Plan.Store), a.own.ClosedTerm)
	a.update(func(s *State) {
		s.StoppedTerm, s.Holds, s.Recovered, s.Waited = stopped, holds, s.Stuck, s.waited()
		*s = State{Phase: Meeting, Process: s.Process, Files: s.Files}
	})
	a.status.Duty = Wait
}

// depart makes the others count this launcher as absent, while it still serves its files.
func (a *agreement) depart() {
	a.update(func(s *State) { s.Departs, s.Notice = true, true })
	a.status.Duty = Exit
}
