package machines

import "cmp"

// Event is something that has happened to a launcher, and changes its [State]; see [Peers.Tell]. This file and phases.go
// have all events.
type Event struct{ change func(*State) }

// Apply changes a state.
func (e Event) Apply(s *State) { e.change(s) }

// FilesChanged lets the keeper change its part of the state.
func FilesChanged(change func(*Files)) Event { return Event{func(s *State) { change(&s.Files) }} }

// ProgressChanged lets the opener or the monitor of the jobs change its part of the state.
func ProgressChanged(change func(*Progress)) Event {
	return Event{func(s *State) { change(&s.Progress) }}
}

// ShelfChanged lets the writer of the local backups change its part of the state.
func ShelfChanged(change func(*Shelf)) Event { return Event{func(s *State) { change(&s.Shelf) }} }

// Unlocked says that no other process uses the launcher's place in the folder, and what that has.
func Unlocked(holds Holding, met Met) Event {
	return Event{func(s *State) {
		s.Locked, s.Holds = false, holds
		if !s.Fresh && (holds.Plan.Run == met.Run || holds.Plan.Run == 0 || holds.Jobless) {
			s.KnownRun, s.Replaces, s.Seen = cmp.Or(s.KnownRun, met.Run), met.Replaces, met.Jobs
		}
	}}
}

// FolderChanged says what the folder has after a fetch. That no longer matters once the launcher has a plan.
func FolderChanged(holds Holding) Event {
	return Event{func(s *State) {
		if s.Phase == Meeting {
			s.Holds = holds
		}
	}}
}

// BrokerStarted says that the machine's broker accepts connections.
func BrokerStarted() Event { return Event{func(s *State) { s.Listens = true }} }

// BrokerCaughtUp says that the machine's broker has a current replica of the store.
func BrokerCaughtUp() Event { return Event{func(s *State) { s.EmptyBroker = false }} }

// OpensJobs says that this launcher restores and resumes the jobs.
func OpensJobs() Event { return Event{func(s *State) { s.Opens = true }} }

// JobsOpened says that scripts may start with the named job. The requests to go back have been applied.
func JobsOpened(job string) Event {
	return Event{func(s *State) { s.Job, s.Holds.Requests = job, nil }}
}

// JobFound says that the launcher's store has a job.
func JobFound() Event { return Event{func(s *State) { s.KnownRun = s.Plan.Run }} }

// PrivateJobFound says that a job is private, so that the launcher may not give up its store.
func PrivateJobFound() Event { return Event{func(s *State) { s.Recovers = false }} }

// ScriptLed says that a script of this machine has led. hosts are all machines on which one has.
func ScriptLed(hosts []string) Event { return Event{func(s *State) { s.Led = hosts }} }

// SaveLost says that the last machine with scripts was lost in its last save, so that none will end well.
func SaveLost() Event { return Event{func(s *State) { s.Failed = true }} }

// StopsRun says that this launcher stops the jobs for all. All then fail with why, unless it is nil.
func StopsRun(why error) Event { return Event{func(s *State) { s.stopRun(why) }} }

func (s *State) stopRun(why error) {
	if s.Stops = true; why != nil {
		s.Error = why.Error()
	}
}

// StartFailed makes all launchers fail with an error that has kept the jobs from being opened.
func StartFailed(why error) Event { return Event{func(s *State) { s.Error = why.Error() }} }

// Dismissed says that `tributary stop` has asked this launcher to end the run's launchers.
func Dismissed() Event { return Event{func(s *State) { s.Dismisses = true }} }

// Noticed says that a launcher has got a signal while the run stops.
func Noticed() Event { return Event{func(s *State) { s.Notice = true }} }

// CopiesEnded says that a launcher with a signal waits no longer for copies of its checkpoint files.
func CopiesEnded() Event { return Event{func(s *State) { s.Copied = true }} }
