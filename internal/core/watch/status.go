// Package watch defines a job's status as data, which `tributary status`, the progress line of `tributary up`, the live page and the
// metrics all display. The coordinator fills in a [Status]. The command that requests it adds what only an outside
// observer can see, such as an unresponsive coordinator, and [Status.Verdict] summarizes it in one sentence. A
// [History] holds the job's past events and metric curves.
package watch

import (
	"fmt"
	"strings"
	"time"

	"tributary/internal/base/shell"
	"tributary/internal/core/ledger"
	"tributary/internal/core/privacy"
	"tributary/measure"
)

// Status is a snapshot of a job's state and progress. Steps are updates of the model, and times are in seconds.
type Status struct {
	Job        string              `json:"job"`
	State      State               `json:"state"`
	Step       uint64              `json:"step"`  // updates that every shard has made
	Steps      uint64              `json:"steps"` // total number of updates planned
	Timeline   uint64              `json:"timeline"`
	View       uint64              `json:"view"`
	Decisions  uint64              `json:"decisions"`
	Cut        ledger.CheckpointID `json:"cut"`
	Checkpoint uint64              `json:"checkpoint"`         // updates that the latest checkpoint contains
	Unsaved    uint64              `json:"unsaved,omitempty"`  // updates of the fastest rank since that checkpoint
	Skipped    uint64              `json:"skipped,omitempty"`  // the most steps that release 0.3.0 made a rank of an asynchronous job skip
	Resuming   bool                `json:"resuming,omitempty"` // the job has accepted a request to resume, and has not restarted yet
	Made       uint64              `json:"made"`               // updates since the coordinator started, including repeated ones
	Rollbacks  uint64              `json:"rollbacks"`
	RankMoves  uint64              `json:"rank_moves"`  // ranks that went from one worker to another
	ShardMoves uint64              `json:"shard_moves"` // shards that went from one server to another
	EFResets   uint64              `json:"ef_resets"`   // times that a rank's error feedback was reset to 0, see docs/performance.md
	// CheckpointLead is the number of steps by which the fastest rank of an asynchronous job is ahead of Checkpoint in
	// the latest checkpoint.
	CheckpointLead uint64 `json:"checkpoint_lead,omitempty"`
	// CheckpointTime is when the latest checkpoint was recorded, by the coordinator's clock. It is zero if that is unknown.
	CheckpointTime time.Time `json:"checkpoint_time,omitzero"`
	// NoExtra says why a job with checkpoint.extra takes no extra checkpoints at present.
	NoExtra string `json:"no_extra_checkpoints,omitempty"`
	// Numerics is the version of the arithmetic used since step NumericsFrom. Earlier steps used an earlier version;
	// NumericsFrom is 0 if all steps used this one.
	Numerics     int    `json:"numerics,omitempty"`
	NumericsFrom uint64 `json:"numerics_from,omitempty"`
	// Amendments counts the changes of the job's settings that the coordinator runs with. It is nil until then.
	Amendments *int `json:"amendments,omitempty"`

	// StepEndsIn is the number of seconds that the open step still needs if it takes as long as the one before.
	StepEndsIn float64 `json:"step_ends_in_seconds,omitempty"`

	Age        float64  `json:"age_seconds"`           // time since the coordinator produced this status
	WaitingFor *Wait    `json:"waiting_for,omitempty"` // what blocks the job; nil: nothing
	Vanished   *Wait    `json:"vanished,omitempty"`    // the workers that were lost lately and are not replaced; nil: none
	Slow       *Slow    `json:"slow,omitempty"`        // the straggler; nil: none
	BadLoss    *BadLoss `json:"bad_loss,omitempty"`    // nil: the loss is healthy
	Reason     string   `json:"reason,omitempty"`      // why the job stopped or halted
	Trouble    string   `json:"trouble,omitempty"`     // a problem that prevents checkpoints but does not stop the job
	Moving     string   `json:"moving,omitempty"`      // why its shards are moving to other servers
	OneCopy    string   `json:"one_copy,omitempty"`    // why a part of the latest checkpoint is on one server only
	CannotMove string   `json:"cannot_move,omitempty"` // why its shards cannot leave a server that is being drained
	// Copies is the smallest number of live servers that hold a part of the latest checkpoint. The commands
	// `tributary status` and `tributary jobs` count it for jobs that have ended; otherwise it is nil.
	Copies *int `json:"checkpoint_copies,omitempty"`
	// Uncounted names the live servers that did not say which parts they hold. Copies is then a lower bound.
	Uncounted []string `json:"uncounted_servers,omitempty"`

	Replicas     int       `json:"replicas,omitempty"` // 2 for a job with backups, and otherwise 0
	Failovers    uint64    `json:"failovers"`
	Handovers    uint64    `json:"handovers,omitempty"`     // times that shards got new replicas between two steps
	LastFailover *Failover `json:"last_failover,omitempty"` // nil if there was none
	// WithoutBackup lists the shards that have no backup although the job wants one and has not ended. NoBackup says why,
	// or when they get one.
	WithoutBackup []int  `json:"without_backup,omitempty"`
	NoBackup      string `json:"no_backup,omitempty"`
	// StreamRefused and StreamDamaged count the messages of the replication streams that the job's live servers have
	// discarded: those from a wrong sender or epoch, and those with a wrong checksum or length. The command that requests
	// the status adds them.
	StreamRefused uint64 `json:"stream_refused,omitempty"`
	StreamDamaged uint64 `json:"stream_damaged,omitempty"`

	// MissingRoutes names the routes between brokers that are down. The command `tributary status` adds it.
	MissingRoutes string `json:"missing_routes,omitempty"`

	// AbsentMachines names the machines of `tributary run --machines` that do not take part. NeededMachines names those
	// for which the job stands. The command `tributary status` adds both on the listed machines.
	AbsentMachines []string `json:"absent_machines,omitempty"`
	NeededMachines []string `json:"needed_machines,omitempty"`

	// StepTimeouts lists the latest cases in which an application exceeded timeouts.step, the oldest first.
	StepTimeouts []StepTimeout `json:"step_timeouts,omitempty"`

	// Excess says how the states of the job's ranks exceed the capacity of a server, if they do.
	Excess string `json:"excess,omitempty"`

	SameData *SameData `json:"same_data,omitempty"` // nil: no two ranks are known to read the same data
	Uneven   *Uneven   `json:"uneven,omitempty"`    // nil: the ranks are dealt evenly enough

	Coordinator string   `json:"coordinator,omitempty"` // its node
	Workers     []Worker `json:"workers"`               // sorted by name, including those that are gone
	Shards      []Shard  `json:"shards"`
	Nodes       []Node   `json:"nodes"` // the servers that hold a part of the job

	// Learners and Goodput are set for a job with fragments. Goodput is the number of inner steps that contributed to
	// the model, divided by the number that the learners had time for.
	Learners []Learner `json:"learners,omitempty"`
	Goodput  float64   `json:"goodput,omitempty"`

	Clients []Client `json:"clients,omitempty"` // the registered clients, by number

	Participation *Participation `json:"participation,omitempty"` // nil unless the job's rounds invite clients

	Privacy     *privacy.Report `json:"privacy,omitempty"`      // nil unless the job is private
	BudgetSpent bool            `json:"budget_spent,omitempty"` // the privacy budget pays for no further round

	Embeddings *Embeddings `json:"embeddings,omitempty"` // nil in a job without tables, and until every shard has reported

	Loss     float64 `json:"loss,omitempty"`     // of the newest update
	Accuracy float64 `json:"accuracy,omitempty"` // a classifier's latest accuracy, from 0 to 1
	// Measures are the model's latest evaluation metrics, the primary metric first. They are absent until the model has
	// been evaluated.
	Measures    []measure.Value `json:"measures,omitempty"`
	Consensus   *Consensus      `json:"consensus,omitempty"` // nil unless the job is decentralized
	StepsPerSec float64         `json:"steps_per_second,omitempty"`
	// MBPerSec is the rate of parameters and gradients in both directions. While Saving is not 0, it is measured on the
	// servers' sockets, so it includes the stream to second replicas and leaves out shared memory.
	MBPerSec    float64 `json:"mb_per_second,omitempty"`
	Saving      float64 `json:"saving,omitempty"` // the share of the raw bytes that lossless coding has lately saved
	UpdateNanos uint64  `json:"update_ns"`
	Dir         string  `json:"dir,omitempty"` // where its metrics are, on the coordinator's node
}

// State is the phase of a job's life cycle, such as running or finished.
type State = string

// The states of a job.
const (
	Waiting  State = "waiting" // for its first step
	Running  State = "running"
	Stopping State = "stopping"
	Stopped  State = "stopped"
	Finished State = "finished"
	Halted   State = "halted"
	Unknown  State = "unknown" // its coordinator has never responded
)

// States lists all states of a job.
var States = []State{Waiting, Running, Stopping, Stopped, Finished, Halted, Unknown}

// Kind is the type of process or event that a job is waiting for.
type Kind string

// What a job may wait for.
const (
	ForWorker      Kind = "worker"
	ForServer      Kind = "server"      // a node with shards
	ForCoordinator Kind = "coordinator" // the node that runs the coordinator
	ForBroker      Kind = "broker"
	ForCheckpoint  Kind = "checkpoint" // to be written or read
	ForStart       Kind = "start"      // workers or servers that the first step needs
	ForSteering    Kind = "steering"   // the process that runs the hooks of a steered job
)

// Kinds lists everything that a job may wait for.
var Kinds = []Kind{ForWorker, ForServer, ForCoordinator, ForBroker, ForCheckpoint, ForStart, ForSteering}

// Wait describes what is blocking a job. It names the root cause, not its symptoms.
type Wait struct {
	Kind    Kind     `json:"kind"`
	Names   []string `json:"names,omitempty"`   // of workers or nodes; none for the broker
	Seconds float64  `json:"seconds"`           // duration of the wait so far
	Text    string   `json:"text"`              // completes the phrase "waiting for", without the duration
	Hint    string   `json:"hint,omitempty"`    // what to do
	Command string   `json:"command,omitempty"` // a command that carries out the hint
}

// ServerHint is the advice shown when a server does not respond.
const ServerHint = "When it is back under its name and with its folder, the job resumes from its latest checkpoint."

// ReplaceHint returns [ServerHint] extended with when the job replaces the server. after is the job's replacement
// timeout; 0 means never.
func ReplaceHint(job string, after time.Duration) string {
	if after == 0 {
		return fmt.Sprintf("%s If it is gone for good: tributary resume %s --set timeouts.replace=10s", ServerHint, job)
	}
	return fmt.Sprintf("%s After %s other servers take its shards, if there are any.", ServerHint, Span(after.Seconds()))
}

// EndedHint is shown when a server of a job that has ended does not respond. No such job continues by itself.
func EndedHint(state State) string { return "It does not answer. The job had " + state + " before." }

// BrokerHint is the advice shown when the broker is unreachable.
const BrokerHint = "It does not answer. The job continues by itself when it is back."

// OwnWorkers is the advice on starting workers for a job whose model is defined in the user's own program.
const OwnWorkers = "Start the program that has its model: for PyTorch, its script"

// OwnNodes is the advice on starting the workers of a decentralized job whose nodes run the user's own code.
const OwnNodes = "Start the script that calls tributary.run_nodes"

// OwnClients is the advice on starting registered clients that run the user's own code.
const OwnClients = "Start the program that calls tributary.run_client at each site"

// List joins names for use in a sentence, as in "a, b and c". After four names it only counts the rest.
func List(names []string) string {
	const most = 4
	if n := len(names); n > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), n-most)
	} else if n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// String returns the description of the wait, or "" if w is nil.
func (w *Wait) String() string {
	if w == nil {
		return ""
	}
	return w.Text
}

// Slow identifies a straggler: a worker that slows the job down without blocking it.
type Slow struct {
	Worker string  `json:"worker"`
	Share  float64 `json:"share"` // fraction of the last ten seconds in which the job waited only for this worker
}

// BadLoss describes a training loss that has diverged or is not finite.
type BadLoss struct {
	Step uint64 `json:"step"` // the step at which the problem began
	Text string `json:"text"` // a whole sentence
}

// SameData warns that two ranks or learners read the same data.
type SameData struct {
	Text string `json:"text"`
	Hint string `json:"hint"` // what to do
}

// Worker is the status of one worker process.
type Worker struct {
	Name        string  `json:"name"`
	Incarnation uint64  `json:"incarnation"`
	Alive       bool    `json:"alive"`
	Silent      float64 `json:"silent_seconds"`
	Ranks       []int   `json:"ranks"`
	// Awaited is the worker's straggler time: the fraction of the last ten seconds, from 0 to 1, in which the job
	// waited only for a rank of this worker.
	Awaited float64 `json:"awaited"`
	// Processes lists the processes of a machine that share the worker.
	Processes []Process `json:"processes,omitempty"`
	// Round is the latest round that the nodes of a decentralized job's worker have completed, if its step is still open.
	Round uint64 `json:"round,omitempty"`
	// Dropped counts the messages that a decentralized job's worker has dropped, because they were malformed, belonged to
	// another step, or did not come from a neighbour.
	Dropped uint64 `json:"dropped_messages,omitempty"`
	// Unreachable names the servers to which the worker cannot connect, so that the broker carries their tensors.
	Unreachable string `json:"unreachable,omitempty"`
}

// Process is one of the processes that share a worker.
type Process struct {
	Index   int    `json:"index"` // on its machine
	Name    string `json:"name"`
	Awaited bool   `json:"awaited"` // A step waits for it.
}

// Shard is the status of one shard of the model.
type Shard struct {
	ID      int      `json:"id"`
	Node    string   `json:"node"`             // the server that holds it
	Backup  string   `json:"backup,omitempty"` // the server of its backup
	Epoch   uint64   `json:"epoch"`
	Present bool     `json:"present"`
	Lo      uint64   `json:"lowest_version"`
	Hi      uint64   `json:"highest_version"`
	Missing []int    `json:"missing_ranks,omitempty"`
	Holders []string `json:"holders,omitempty"` // live servers that have its part of the latest checkpoint
}

// Node is a parameter server that has a part of the job.
type Node struct {
	Name        string  `json:"name"`
	Alive       bool    `json:"alive"` // all its shards have reported recently
	Silent      float64 `json:"silent_seconds"`
	Shards      []int   `json:"shards"`
	Backups     []int   `json:"backups,omitempty"` // the shards whose backups it runs
	Coordinates bool    `json:"coordinates"`
	Leaving     bool    `json:"leaving,omitempty"`
}

// Measured returns the model's evaluation metrics. If the servers report only Accuracy, it returns that as the single
// metric.
func (s *Status) Measured() []measure.Value {
	if len(s.Measures) == 0 && s.Accuracy > 0 {
		return []measure.Value{measure.Accuracy.Of(s.Accuracy)}
	}
	return s.Measures
}

// Live returns the number of workers that are alive.
func (s *Status) Live() int {
	n := 0
	for i := range s.Workers {
		if s.Workers[i].Alive {
			n++
		}
	}
	return n
}

// Ended reports whether the job is finished, stopped or halted.
func (s *Status) Ended() bool {
	return s.State == Finished || s.State == Stopped || s.State == Halted
}

// Level is the severity of a [Verdict].
type Level string

// The levels of severity.
const (
	Fine  Level = "fine"
	Late  Level = "late"  // the job makes progress, but has a problem
	Stuck Level = "stuck" // the job is blocked, or needs an operator
)

// Verdict summarizes a job's status in one sentence, with a severity and advice.
type Verdict struct {
	Level Level  `json:"level"`
	Text  string `json:"text"`
	Hint  string `json:"hint,omitempty"` // what to do
	// Command is a shell command that carries out the hint. It is displayed after the hint.
	Command string `json:"command,omitempty"`
}

// reportAfter is the number of seconds that a wait must last before the verdict reports it.
const reportAfter = 1

// Verdict returns the most important fact about the job as a sentence: for example that it has halted, what blocks it,
// that its loss has diverged, or which worker is a straggler.
func (s *Status) Verdict() Verdict {
	nearlyFull, warns := s.EmbeddingsVerdict()
	noBackup, exposed := s.BackupsVerdict()
	uneven, costly := s.UnevenVerdict()
	excess, exceeds := s.ExcessVerdict()
	badLoss, diverges := s.LossVerdict()
	vanished, lacks := s.VanishedVerdict()
	switch w := s.WaitingFor; {
	case s.State == Halted && s.Embeddings != nil && s.Embeddings.Used > 1:
		return Verdict{Stuck, "Halted: " + s.Reason, "Resume with more memory:", s.moreMemory()}
	case s.State == Halted:
		return Verdict{Stuck, "Halted: " + s.Reason, "After fixing the cause, resume with:", shell.Named("tributary resume " + shell.Quote(s.Job))}
	case w != nil && w.Seconds >= reportAfter && !s.merelySlow():
		return Verdict{Stuck, fmt.Sprintf("Waiting for %s, for %s now", w.Text, Span(w.Seconds)), w.Hint, shell.Named(w.Command)}
	case lacks:
		return vanished
	case s.SameData != nil:
		return Verdict{Level: Late, Text: s.SameData.Text, Hint: s.SameData.Hint}
	case s.Ended():
		return Verdict{Level: Fine, Text: "The job has " + s.State}
	case s.Trouble != "":
		return Verdict{Late, s.Trouble + ": training continues, but no checkpoint is recorded", "", ""}
	case s.Moving == Repairing:
		return Verdict{Late, "The job pauses to start new backups", "It stops at a checkpoint and resumes by itself.", ""}
	case s.Moving != "":
		return Verdict{Late, "The job is moving to other servers: " + s.Moving, "It stops at a checkpoint and resumes by itself.", ""}
	case s.OneCopy != "":
		return Verdict{Late, "The latest checkpoint has one copy: " + s.OneCopy, "If its server fails, the job waits for it.", ""}
	case diverges:
		return badLoss
	case exceeds:
		return excess
	case warns:
		return nearlyFull
	case exposed:
		return noBackup
	case s.absentee() != "":
		return Verdict{Level: Late, Text: s.absentee()}
	case costly && (s.Slow == nil || s.Slow.Worker == s.Uneven.Worker):
		return uneven
	case s.Slow != nil:
		return s.slowVerdict()
	}
	return Verdict{Level: Fine, Text: "Nothing is blocking the job"}
}

// CopiesVerdict warns if a part of the latest checkpoint is on one live server, or on none, and reports whether it does.
func (s *Status) CopiesVerdict() (v Verdict, warns bool) {
	switch {
	case s.Copies == nil || *s.Copies > 1:
		return Verdict{Level: Fine}, false
	case len(s.Uncounted) > 0:
		return Verdict{Late, "The copies of the latest checkpoint cannot be counted: no answer from " + List(s.Uncounted),
			"A server does not answer if it is busy, or has just failed.", ""}, true
	case *s.Copies == 0:
		return Verdict{Stuck, "A part of the latest checkpoint is on no live server",
			"Start the servers that had it, or copy the job's folder from their disks to a live server.", ""}, true
	}
	return Verdict{Late, "A part of the latest checkpoint is on one live server only",
		"Start another server, which takes a copy, or save the model:", shell.Named("tributary model " + shell.Quote(s.Job))}, true
}

// slowFor is the number of seconds per step that a known straggler may take before the job counts as blocked on it.
const slowFor = 5

// merelySlow reports whether the job has been waiting only briefly, and only for its known straggler. The verdict then
// reports the straggler rather than the current wait.
func (s *Status) merelySlow() bool {
	w := s.WaitingFor
	return s.Slow != nil && w.Kind == ForWorker && len(w.Names) == 1 && w.Names[0] == s.Slow.Worker && w.Seconds < slowFor
}

// Span formats a duration of s seconds for display, rounded to seconds, minutes or hours.
func Span(s float64) string {
	switch {
	case s < 100:
		return fmt.Sprintf("%.0f s", s)
	case s < 100*60:
		return fmt.Sprintf("%.0f min", s/60)
	}
	return fmt.Sprintf("%.0f h", s/3600)
}
