package machines

import (
	"errors"
	"fmt"
	"time"
)

// Config describes a launcher to its [Peers].
type Config struct {
	Machine
	Release string
	Job     string
	Notes   map[int]Note // of earlier launches, by place

	Wait          time.Duration // --wait
	Limit         time.Duration // how long a launcher without scripts waits for a run that stands; 0 means for ever
	UntilFinished bool

	GaveWayTo Rival // if this launcher follows one of the same process that has given way
}

// Duty is what a launcher has to do now.
type Duty string

// These are the duties of a launcher.
const (
	Wait     Duty = "wait"      // for the other launchers
	Work     Duty = "work"      // run the broker, the server and the scripts
	HandOver Duty = "hand over" // move the machine's work to the others, and exit
	Stop     Duty = "stop"      // stop the jobs at a checkpoint, and enter the phase Closing
	Copy     Duty = "copy"      // wait until the machines without a signal have this one's files, and set [State.Copied]
	Return   Duty = "return"    // end the broker, the server and the scripts, and call [Peers.MeetAgain]
	Exit     Duty = "exit"      // end them, and exit
)

// Status is what a launcher knows about the run. Its slices must not be modified.
type Status struct {
	View     View
	Leavers  []State // the launchers that serve files, but are not in View: those that depart, and one that leaves this place
	Accepted bool    // The launcher has no reason to expect a refusal, so it may write to its folder.
	Hosts    List    // the current machine at each place
	Duty     Duty
	Cause    error  // why the launcher exits early or gives up the launch, or why it stops the run instead of leaving it
	Awaited  string // what the launcher waits for, to follow the words "waiting for"
	Late     bool   // The others had started their scripts when this launcher got its plan.
	Joined   bool   // The run that it has joined is older than its flags, so --fresh has no effect.

	LatestTerm int64 // the highest term that the launcher has heard of
	isEarly    bool  // The launcher has only just departed, so others may yet turn out to have the same signal.
	holders    List  // See [Note.Holders].
}

// These errors end a launcher that has done nothing wrong.
var (
	ErrTooLate     = errors.New("this machine has come too late: the job has finished")
	ErrOthersEnded = errors.New("this machine has come too late: the others are ending the run")
)

// ErrReplaced is wrapped by the error of a launcher whose place belongs to another machine now.
var ErrReplaced = errors.New("has replaced this machine")

// spread is the time that a launcher gives the others to learn of a change, or to get the same signal.
const spread = 600 * time.Millisecond

// agreement decides with the other launchers which machine has which place, and when the run starts (start.go), stops
// and ends (end.go), or is restored (recovery.go). It is a pure state machine. Its driver passes on the events of the
// links and the changes of the launcher's state, and calls [agreement.tick] after those and every [tickEvery].
type agreement struct {
	exchange
	status Status

	phase         Phase         // at the last tick
	entered       time.Duration // when that phase began
	present       int           // the number of launchers in the meeting
	arrival       time.Duration // when that number last changed
	undecided     time.Duration // when the launcher last had no reason to exit
	failure       error         // why the meeting fails, once the others have had the time to see it too
	hadMajority   time.Duration
	uninterrupted time.Duration // when it last knew of no signal that stops the run
	stayed        time.Duration // when it had last not departed
	setback       Setback       // of a restore without the store; see [agreement.noteSetback]
	setbackSince  time.Duration
	sawFinish     bool // The last launch that it has seen has finished the jobs.

	mayResume    bool  // It is closing, and returns to the handshake if signals have stopped the run.
	finishedTerm int64 // the highest term when it began to close

	obstacle     error         // see [View.obstacle]
	unobstructed time.Duration // when that last changed, or was nil
}

const tickEvery = 250 * time.Millisecond

// newAgreement returns the agreement of a launcher whose state has its flags, its folder and the time of its start.
func newAgreement(cfg Config, own State) *agreement {
	a := &agreement{exchange: newExchange(cfg, own), status: Status{Duty: Wait}}
	a.update(func(s *State) {
		s.Phase = Meeting
		s.Host = cfg.Name()
		s.Recovers = cfg.UntilFinished
	})
	a.decide(0)
	return a
}

// tick brings the status up to date, and returns what the driver has to do.
func (a *agreement) tick(now time.Duration) []action {
	a.decide(now)
	return a.transmit()
}

// decide brings the status up to date.
func (a *agreement) decide(now time.Duration) {
	a.expire(now)
	a.noteRun()
	a.noteReplacing()
	a.shareBeaten()
	a.noteSetback()
	a.refresh()
	if a.own.Phase != a.phase {
		a.phase = a.own.Phase
		a.entered, a.arrival, a.undecided = now, now, now
		a.obstacle = nil
	}
	if a.view.HasMajority() || !a.own.In(Training, Serving) {
		a.hadMajority = now
	}
	if !a.own.Interrupted {
		a.uninterrupted = now
	}
	if a.status.Duty != Exit && a.status.Duty != Return {
		a.status.Awaited = ""
		a.status.Duty, a.status.Cause = a.duty()
	}
	a.refresh()
	a.status.View, a.status.Hosts = a.view, a.hosts
	a.status.LatestTerm = a.holders.latestTerm()
	a.status.holders = a.noted
	if !a.own.Departs {
		a.stayed = now
	}
	a.status.isEarly = now-a.stayed <= spread
	a.status.Leavers = a.leavers()
	a.status.Accepted = a.isAccepted()
}

func (a *agreement) duty() (Duty, error) {
	if a.own.GivesWayTo.Host != "" {
		if duty, why := a.whileGivingWay(); duty != "" {
			return duty, why
		}
	}
	switch place := a.cfg.Place; {
	case a.holders.replaced(place, a.own):
		return Exit, fmt.Errorf("%s %w as machine %d while it did not answer; the job continues without it",
			a.holders[place].Host, ErrReplaced, place+1)
	case a.phase == Meeting:
		return a.whileMeeting()
	case a.phase == Closing:
		return a.whileClosing(), nil
	}
	return a.whileRunning()
}

// meetAgain returns to the handshake. The launcher keeps its place, and its folder has the given content.
func (a *agreement) meetAgain(holds Holding) {
	stopped := max(a.view.stoppedTerm(a.own.Plan.Store), a.own.ClosedTerm)
	a.update(func(s *State) {
		*s = State{Started: s.Started, Changes: s.Changes, Phase: Meeting, Host: s.Host, Term: s.Term, Store: s.Store,
			StoppedTerm: stopped, Processes: s.Processes, Ranks: s.Ranks, Reached: s.Reached, Holds: holds,
			Recovers: s.Recovers, Recovered: s.Stuck, Waited: s.waited(), Exclusion: s.Exclusion,
			MinMachines: s.MinMachines, KnownRun: s.KnownRun, Seen: s.Seen, Stock: s.Stock, Fetched: s.Fetched,
			RestoreDue: s.RestoreDue, GivesWayTo: s.GivesWayTo}
	})
	a.status.Duty = Wait
}

// depart makes the others count this launcher as absent, while it still serves its files.
func (a *agreement) depart() {
	a.update(func(s *State) { s.Departs, s.Notice = true, true })
	a.status.Duty = Exit
}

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
