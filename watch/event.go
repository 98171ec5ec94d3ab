package watch

import "time"

// EventKind says what happened.
type EventKind string

// What may happen to a job.
const (
	Start      EventKind = "start"      // the first step may be made
	Checkpoint EventKind = "checkpoint" // one was recorded
	Moved      EventKind = "move"       // ranks, shards or the coordinator went to another process
	Silent     EventKind = "silent"     // a server is not heard any more
	Back       EventKind = "back"       // it is again
	Rollback   EventKind = "rollback"   // all went back to a checkpoint
	Stop       EventKind = "stop"
	Halt       EventKind = "halt"
	End        EventKind = "end" // finished
)

// Event is something that happened to a job: a line of [EventsFile].
type Event struct {
	Time time.Time `json:"time"`
	Step uint64    `json:"step"` // updates made by then
	Kind EventKind `json:"kind"`
	Text string    `json:"text"` // for people; names in it are as others chose them

	change uint64 // of the history, that brought it
}

// EventsFile is the name of the file of events in a run's folder.
const EventsFile = "events.jsonl"
