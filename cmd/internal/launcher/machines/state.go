package machines

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/job"
)

// State is what a launcher tells the others about itself. Each part has one lifetime and one writer. Other packages change
// it only through an [Event]. Its slices are replaced, never modified.
type State struct {
	Phase Phase // Only phases.go changes it.

	Process
	Files

	// A return to the handshake resets these parts.
	Launch
	Progress
	Shelf
}

// Process is the part of a [State] that lasts from the launcher's start to its exit. Only this package writes it.
type Process struct {
	Started int64  // the time in nanoseconds, which tells the launchers of one place apart
	Changes int    // counts the changes of the state
	Host    string // its entry in its own list

	Processes   int // -n
	Ranks       int // -n times --bundle
	MinMachines int `json:",omitzero"` // --min-machines

	// Term is 0 until the launcher gets a plan, and then exceeds all terms that it has heard of. Of two launchers of one
	// place, the one with the lower term ends.
	Term int64 `json:",omitzero"`
	// Store identifies the store of the launcher's latest plan. It counts before Term, because two stores number their terms separately.
	Store int64 `json:",omitzero"`
	// StoppedTerm is the highest term before the last stop by signals that this launcher knows to be over. Without it,
	// a launcher that was cut off meanwhile would take that stop for `tributary stop`.
	StoppedTerm int64 `json:",omitzero"`

	Reached    int // the number of brokers' machines whose ports are open to it, and that grant it its place
	Holds      Holding
	KnownRun   int64 `json:",omitzero"` // the run that it has met, if that has a job
	GivesWayTo Rival `json:",omitzero"` // See [side.givesWayTo].

	Dismisses bool `json:",omitzero"` // `tributary stop` has asked it to end the launchers that wait; see dismissal.go.

	Recovers   bool          `json:",omitzero"` // It may give up a launch that cannot continue: it has --until-finished, and no private job.
	Recovered  bool          `json:",omitzero"` // It has done so, and no job has made a step since.
	Waited     time.Duration `json:",omitzero"` // for absent machines, before it gave up the previous launch
	RestoreDue bool          `json:",omitzero"` // The jobs have lacked a working store for as long as a restore would cost.
	Exclusion  Exclusion     `json:",omitzero"` // set once it has acted on the exclusion of a machine
}

// Files is the part of a [State] that the launcher's keeper writes. It lasts until the launcher's exit.
type Files struct {
	Seen    []SeenJob `json:",omitzero"` // See [Met.Jobs].
	Stock   Stock     `json:",omitzero"`
	Fetched int64     `json:",omitzero"` // counts the bytes that it has fetched
}

// Launch is the part of a [State] that lasts from one handshake to the next. Only this package writes it.
type Launch struct {
	Fresh     bool `json:",omitzero"`
	From      bool `json:",omitzero"` // It has --from.
	HasBackup bool `json:",omitzero"` // The file of --from is on this machine.
	Locked    bool `json:",omitzero"` // It waits for a lock of its folder, and counts as absent.
	Replaces  bool `json:",omitzero"` // It is a new machine that has met a launcher of KnownRun, and waits to take part.

	Plan     Plan    `json:",omitzero"` // set after the phase Meeting
	Founders []int64 `json:",omitzero"` // if it has made the plan: Started of the brokers' launchers at that time
	Listens  bool    `json:",omitzero"` // Its broker accepts connections.
	// EmptyBroker is true from the start of a broker without a replica of the store until it has caught up.
	EmptyBroker bool   `json:",omitzero"`
	Opens       bool   `json:",omitzero"` // It has begun to restore and resume the jobs.
	Job         string `json:",omitzero"` // the scripts' job; set once scripts may start

	Led       []string `json:",omitzero"` // the machines that have led; set once this one has
	Succeeded bool     `json:",omitzero"` // Its scripts have ended well.
	Failed    bool     `json:",omitzero"` // Its scripts have ended with an error.
	Halt      Halt     `json:",omitzero"` // the halt that has ended its scripts

	Stuck       bool   `json:",omitzero"` // It is ready to give up the launch.
	Stops       bool   `json:",omitzero"` // It stops the whole run.
	Error       string `json:",omitzero"` // why the whole run fails
	Interrupted bool   `json:",omitzero"` // The run stops because of a signal to some launcher.

	Notice  bool `json:",omitzero"` // It got a signal, so its disk may be gone soon. The phase Leaving means the same.
	Copied  bool `json:",omitzero"` // It waits no longer for copies of its checkpoint files.
	Departs bool `json:",omitzero"` // It has ended its parts after a signal, and counts as absent. It only serves its files.

	End        End   `json:",omitzero"` // how the jobs have ended; set in the phase Closing, like the next fields
	ClosedTerm int64 `json:"-"`         // the highest term at that time, if signals have stopped the jobs
	Resumes    bool  `json:"-"`         // It will return to the handshake.
}

// Progress is the part of a [State] that a launcher writes while it looks after the jobs: first as the one that opens
// them, and then as their monitor.
type Progress struct {
	Told    []string           `json:",omitzero"` // what it has said about the restore, for all consoles
	Refused []localrun.Request `json:",omitzero"` // the requests to go back that it has refused, which their machines withdraw
	Wants   LocalBackup        `json:",omitzero"` // It restores the jobs, and waits until the machine that has this file has unpacked it.

	Events     []watch.Event `json:",omitzero"` // the latest events of the jobs, for all consoles
	LacksParts bool          `json:",omitzero"` // It has seen that a job waits for checkpoint files that no server offers.
	Setback    Setback       `json:",omitzero"` // set with LacksParts, if the present machines can restore the jobs
	Advanced   bool          `json:",omitzero"` // It has seen a job make a step in this launch.
}

// Shelf is the part of a [State] that the writer of the machine's local backups owns.
type Shelf struct {
	Backups []LocalBackup `json:"Whole,omitzero"`
	BacksUp bool          `json:",omitzero"` // It writes local backups, or waits for its turn.
}

// LocalBackup describes the file in which a machine keeps all parts of one checkpoint of a job.
type LocalBackup struct {
	Job, Host  string
	Submission job.SubmissionID
	Checkpoint ledger.CheckpointID
	Step       uint64 // as users count it
	SavedAt    int64  `json:",omitzero"` // See [ledger.State.SavedAt].
	Parts      int
	Uneven     ledger.Uneven `json:",omitzero"`
	Unpacked   bool          `json:",omitzero"` // The machine's server has its parts.
}

// In reports whether the launcher is in one of the phases.
func (s State) In(phases ...Phase) bool { return slices.Contains(phases, s.Phase) }

// Stays reports whether the machine's server and broker are up and are not about to end.
func (s State) Stays() bool { return s.In(Ready, Training, Serving) }

// Trains reports whether the machine's scripts run.
func (s State) Trains() bool { return s.Phase == Training }

// Ends reports whether the launcher has begun to end the whole run.
func (s State) Ends() bool { return s.stopsRun() || s.Phase == Closing }

func (s State) stopsRun() bool { return s.Stops || s.Interrupted }

func (s State) isPresent() bool { return s.Phase != Absent }

func (s State) hasStarted() bool { return s.Term > 0 }

func (s State) hasPlan() bool { return s.Plan.Size > 0 }

// LatestPlan returns the launcher's plan, or else the one in its folder.
func (s State) LatestPlan() Plan {
	if s.hasPlan() {
		return s.Plan
	}
	return s.Holds.Plan
}

func (s State) waitsToResume() bool { return s.hasStarted() && s.Phase == Meeting }

func (s State) waitsAsReplacement() bool { return s.Replaces && s.Phase == Meeting }

func (s State) holder() holder { return holder{Host: s.Host, Term: s.Term, Store: s.Store} }

// TakesCopies reports whether the machine's server is up, and its launcher has had no signal.
func (s State) TakesCopies() bool { return (s.Stays() || s.Phase == Closing) && !s.Notice }

// HasNotice reports whether the launcher has got a signal.
func (s State) HasNotice() bool { return s.Notice || s.Phase == Leaving }

// needsCopies reports whether the machine may be taken away with the only copies of checkpoint files.
func (s State) needsCopies() bool { return s.Notice && !s.Copied }

// missedStop reports whether the launcher still works, although the others have stopped the run in the given term.
func (s State) missedStop(term int64) bool {
	return s.hasPlan() && s.Term <= term && s.Phase != Closing
}

// isSuperseded reports whether the launcher still works with a store that others have given up for the given later one.
func (s State) isSuperseded(latest int64) bool {
	return s.hasPlan() && s.Plan.Store < latest && s.Phase != Closing
}

// compare orders the states of one place. The greatest is the latest state of the latest [holder], or else of the launcher
// that came first. Two launchers that get a place at the same moment may have one term, so the orders must not differ.
func (s State) compare(other State) int {
	if !s.isPresent() || !other.isPresent() {
		return cmp.Compare(s.Phase, other.Phase)
	}
	byHolder := 0
	if s.hasStarted() || other.hasStarted() {
		byHolder = s.holder().compare(other.holder())
	}
	return cmp.Or(byHolder, cmp.Compare(other.Started, s.Started), cmp.Compare(s.Changes, other.Changes))
}

// backupSteps returns the sum of the steps of the machine's local backups.
func (s State) backupSteps() (steps uint64) {
	for _, b := range s.Backups {
		steps += b.Step
	}
	return steps
}

// View has the state of each machine, by place.
type View []State

// Where returns the places of the machines that meet a condition.
func (v View) Where(meets func(State) bool) (places []int) {
	for place, s := range v {
		if meets(s) {
			places = append(places, place)
		}
	}
	return places
}

// In returns the places of the machines that are in one of the phases.
func (v View) In(phases ...Phase) []int {
	return v.Where(func(s State) bool { return s.In(phases...) })
}

// First returns the first place whose machine meets a condition, or -1.
func (v View) First(meets func(State) bool) int { return slices.IndexFunc(v, meets) }

// Any reports whether a machine meets a condition.
func (v View) Any(meets func(State) bool) bool { return v.First(meets) >= 0 }

// Opener returns the place of the launcher that restores and resumes the jobs, or the machines that must first get
// ready. An empty store needs all of them, since any one may have the checkpoints of a job that would else start over.
// It does not need those of [View.LeftOut].
func (v View) Opener(emptyStore bool) (place int, awaited []int) {
	if place = v.First(func(s State) bool { return s.Stays() && s.Opens }); place >= 0 {
		return place, nil
	}
	awaited = v.Where(func(s State) bool { return s.Phase == Starting || !s.Stays() && (emptyStore || s.HasBackup) })
	leftOut := v.LeftOut()
	if awaited = slices.DeleteFunc(awaited, func(place int) bool { return slices.Contains(leftOut, place) }); len(awaited) == 0 {
		awaited = nil
	}
	backups := v.Where(func(s State) bool { return s.Stays() && s.HasBackup })
	if backups == nil {
		return v.First(State.Stays), awaited
	}
	// --from may name the local backup, which has one path on several machines.
	return slices.MaxFunc(backups, func(a, b int) int { return cmp.Compare(v[a].backupSteps(), v[b].backupSteps()) }), awaited
}

// LocalBackups returns the local backups that the machines have of a job, the latest first.
func (v View) LocalBackups(job string) (all []LocalBackup) {
	for _, s := range v {
		for _, b := range s.Backups {
			if b.Job == job {
				all = append(all, b)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b LocalBackup) int { return b.Checkpoint.Compare(a.Checkpoint) })
	return all
}

// SharedError returns the error with which a launcher at another place ends the whole run, or nil.
func (v View) SharedError(own int) error {
	for place, s := range v {
		if s.Error != "" && place != own {
			return fmt.Errorf("on %s: %s", s.Host, s.Error)
		}
	}
	return nil
}

// stoppedTerm returns the highest [State.StoppedTerm] among the launchers, and among their folders of the given store.
func (v View) stoppedTerm(store int64) (term int64) {
	for _, s := range v {
		term = max(term, s.StoppedTerm)
		if s.Holds.Plan.Store == store {
			term = max(term, s.Holds.StoppedTerm)
		}
	}
	return term
}

// whyStop returns why the job cannot continue without the leaving machine at a place, or "" if it can.
func (v View) whyStop(place int) string {
	mayTrain := func(s State) bool { return s.Processes > 0 && s.In(Starting, Ready, Training) }
	switch {
	case !v.Any(State.Stays):
		return "no machine stays"
	case v.Any(State.Ends):
		return "another machine ends the run"
	case !v.HasMajority():
		return "brokers are missing"
	case place < v.Brokers() && len(v[:v.Brokers()].Where(State.Stays)) < v.Majority():
		return "the others cannot continue without this machine's broker"
	case !v.Any(mayTrain):
		return "no other machine trains"
	}
	return ""
}

// ScriptsEnded reports whether scripts have run, and no machine runs or is about to run any.
func (v View) ScriptsEnded() bool {
	return len(v.In(Ready, Training)) == 0 && v.Any(func(s State) bool { return s.Succeeded || s.Failed })
}
