package attach

import (
	"bytes"
	"encoding/json"
	"os"
	"time"
)

// Journal is the path of a file in which a script and its workers tell `tributary run` what happens to the script. It
// has one [Entry] of JSON on each line. It is empty under other launchers.
type Journal string

// Event is the kind of an [Entry].
type Event string

// These are the events of a script.
const (
	Connects Event = "connects"  // The Python script has started a worker. The entry names no job.
	Joined   Event = "joined"    // The script has joined the job.
	Ended    Event = "ended"     // The script has learned that the job has finished or was stopped.
	TimedOut Event = "timed out" // The script has held the step of the rank for too long.
	Reused   Event = "reused"    // The script gets the model of a job that has finished with other arguments.
	Serves   Event = "serves"    // The script has another number of ranks from the step on.
	Declines Event = "declines"  // The script leaves its ranks undone, because they exceed [RunFolder.Limit].
	Trained  Event = "trained"   // The script has trained as a learner, a node or a client, which report no ranks.
	Leads    Event = "leads"     // The script has taken the lead of the running job.
	Led      Event = "led"       // The script leads the job, which has finished.

	Repeatable Event = "repeatable" // The script repeats its last evaluation and save if it leads the finished job.
	NotFinite  Event = "not finite" // A push of the script's worker in the step was not finite.

	WantsNoSeed Event = "wants no seed" // The script exits, because its random numbers must be secret.
	TrainsAgain Event = "trains again"  // The script exits, because an earlier launch has completed the job.
	Leaves      Event = "leaves"        // The script leaves the unfinished job at the step, as its leader.
)

// Entry is one line of a [Journal].
type Entry struct {
	Event   Event         `json:"event"`
	Job     string        `json:"job"`
	Timeout time.Duration `json:"timeout,omitempty"` // the value of timeouts.step for this script
	Step    uint64        `json:"step,omitempty"`
	Rank    int           `json:"rank,omitempty"`
	Nodes   bool          `json:"nodes,omitempty"`  // The job is decentralized: Rank is a node, and Step counts rounds.
	Worker  string        `json:"worker,omitempty"` // the name under which it has joined, if the job has on_loss: wait
	Leader  string        `json:"leader,omitempty"` // the worker through which it leads
	Ranks   int           `json:"ranks,omitempty"`  // how many the script serves
	Share   int           `json:"share,omitempty"`  // how many it serves at most while no process is missing
}

// Add appends an entry, if the launcher has created the file. Without the entry, it takes a timeout for a crash.
func (j Journal) Add(e Entry) {
	if f, err := os.OpenFile(string(j), os.O_WRONLY|os.O_APPEND, 0); err == nil {
		_ = json.NewEncoder(f).Encode(e)
		f.Close()
	}
}

// Entries returns the entries that have been written completely.
func (j Journal) Entries() (entries []Entry) {
	text, _ := os.ReadFile(string(j))
	for line := range bytes.Lines(text) {
		var e Entry
		if json.Unmarshal(line, &e) == nil {
			entries = append(entries, e)
		}
	}
	return entries
}
