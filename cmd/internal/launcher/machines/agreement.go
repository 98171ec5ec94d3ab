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

	phase Phase // at the last tick
	phaseWaits
	present int   // the number of launchers in the meeting
	failure error // why the meeting fails, once the others have had the time to see it too

	cutOff      stopwatch // It works without a majority of the brokers.
	interrupted stopwatch // It knows of a signal that stops the run.
	dismissed   stopwatch
	departed    stopwatch

	setback     Setback // of a restore without the store; see [agreement.noteSetback]
	sameSetback stopwatch
	obstacle    error // see [View.obstacle]
	obstructed  stopwatch

	sawFinish    bool  // The last launch that it has seen has finished the jobs.
	mayResume    bool  // It is closing, and returns to the handshake if signals have stopped the run.
	finishedTerm int64 // the highest term when it began to close
}

const tickEvery = 250 * time.Millisecond

// newAgreement returns the agreement of a launcher whose state has its flags, its folder and the time of its start.
func newAgreement(cfg Config, own State) *agreement {
	a := &agreement{exchange: newExchange(cfg, firstState(cfg, own)), status: Status{Duty: Wait}}
	a.own.Changes++ // No relay has this state yet.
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
	a.noteDismissal()
	if a.own.Phase != a.phase {
		a.phase = a.own.Phase
		a.phaseWaits = newPhaseWaits(now)
		a.obstacle = nil
	}
	a.cutOff.held(!a.view.HasMajority() && a.own.In(Training, Serving), now)
	a.interrupted.held(a.own.Interrupted, now)
	if a.status.Duty != Exit && a.status.Duty != Return {
		a.status.Awaited = ""
		a.status.Duty, a.status.Cause = a.duty()
	}
	a.refresh()
	a.status.View, a.status.Hosts = a.view, a.hosts
	a.status.LatestTerm = a.holders.latestTerm()
	a.status.holders = a.noted
	a.status.isEarly = a.departed.held(a.own.Departs, now) <= spread
	a.status.Leavers = a.leavers()
	a.status.Accepted = a.isAccepted()
}

func (a *agreement) duty() (Duty, error) {
	if a.own.GivesWayTo.Host != "" {
		if duty, why := a.whileGivingWay(); duty != "" {
			return duty, why
		}
	}
	if a.isDismissed {
		if duty, why := a.whileDismissed(); duty != "" {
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
