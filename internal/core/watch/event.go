package watch

import "time"

// EventKind is the type of an [Event].
type EventKind string

// The kinds of events.
const (
	Start      EventKind = "start"      // the job is ready for its first step
	Checkpoint EventKind = "checkpoint" // a checkpoint was recorded
	Moved      EventKind = "move"       // ranks, shards or the coordinator went to another process
	Silent     EventKind = "silent"     // a server's heartbeats stopped
	Back       EventKind = "back"       // a server's heartbeats resumed
	Rollback   EventKind = "rollback"   // the job rolled back to a checkpoint
	Stop       EventKind = "stop"
	Halt       EventKind = "halt"
	End        EventKind = "end"      // the job finished
	Registered EventKind = "register" // clients got their numbers
	FailedOver EventKind = "failover" // backups were promoted or removed
)

// Event is something that happened to a job: a line of [EventsFile].
type Event struct {
	Time time.Time `json:"time"`
	Step uint64    `json:"step"` // number of updates completed at that time
	Kind EventKind `json:"kind"`
	Text string    `json:"text"` // for display; may contain untrusted names

	change uint64 // the history's change counter when the event was added
}

// EventsFile is the name of the file of events in a run's folder.
const EventsFile = "events.jsonl"
