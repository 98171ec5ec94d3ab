package localrun

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tributary/checkpoint"
	"tributary/internal/core/ledger"
	"tributary/internal/server/coord"
	"tributary/job"
)

// Request asks the next start of a run to take a job back to an earlier checkpoint, or to charge the rounds that a
// private job has spent. It is a file in the run's folder, and not a flag of the run, because a scheduler repeats flags.
type Request struct {
	Job        string              `json:"job"`
	Submission job.SubmissionID    `json:"submission"`
	From       string              `json:"from"`       // the value of --from, if any
	Checkpoint ledger.CheckpointID `json:"checkpoint"` // the one that From names
	Latest     ledger.CheckpointID `json:"latest"`     // the job's latest checkpoint at the time of the request
	Timeline   uint64              `json:"timeline"`   // the job's timeline at that time
	Time       int64               `json:"time"`       // Unix time in milliseconds

	Charges bool   `json:"charges,omitempty"` // The user has given --spent-rounds.
	Spent   uint64 `json:"spent,omitempty"`   // its value

	CopiedFrom string `json:"copied_from,omitempty"` // the machine on which it was made, if a launcher has fetched it
}

// Target names the checkpoint, to follow the words "goes back to".
func (q Request) Target() string {
	if q.From == coord.FromStart {
		return "the start"
	}
	return "step " + q.From
}

// IsDone reports whether the job has gone back to the checkpoint since the request was made.
func (q Request) IsDone(rec *job.Record, s *ledger.State) bool {
	return rec.SubmissionID() == q.Submission &&
		slices.ContainsFunc(s.Forks, func(f ledger.Fork) bool { return f.Timeline > q.Timeline && f.From == q.Checkpoint })
}

// IsDue reports whether the request is not done, and the job still has the latest checkpoint that the user saw.
func (q Request) IsDue(rec *job.Record, s *ledger.State) bool {
	return q.From != "" && rec.SubmissionID() == q.Submission && s.Newest() == q.Latest && !q.IsDone(rec, s)
}

const requestFiles = "cluster/resume-*.json"

// RequestPath returns the path of the file with the request for a job.
func (r *Run) RequestPath(name string) string {
	return filepath.Join(r.Dir, "cluster", "resume-"+name+".json")
}

// RequestResume records that the named job resumes from the checkpoint that from names. It replaces an earlier choice.
// The latest checkpoint needs no request, so it only withdraws that choice.
func (r *Run) RequestResume(name, from string) (Request, error) {
	h, err := r.History(name)
	if err != nil {
		return Request{}, err
	}
	q := Request{Job: name, Submission: h.Record.SubmissionID(), From: from, Latest: h.State.Newest(), Timeline: h.State.Timeline,
		Time: time.Now().UnixMilli()}
	earlier := r.requestOf(h.Record)
	q.Charges, q.Spent = earlier.Charges, earlier.Spent
	var found bool
	if q.Checkpoint, found = h.CheckpointAt(from); !found {
		return q, r.noCheckpoint(h, from)
	}
	switch {
	case q.Checkpoint != q.Latest:
		return q, r.WriteRequest(q)
	case q.Charges:
		earlier.From = ""
		return q, r.WriteRequest(earlier)
	}
	return q, r.Withdraw(name)
}

// RequestCharge records how many rounds the named private job has run in all.
func (r *Run) RequestCharge(name string, rounds uint64) error {
	h, err := r.History(name)
	if err != nil {
		return err
	}
	if !h.Record.Spec.IsPrivate() {
		return fmt.Errorf("--spent-rounds: job %q has no privacy budget", name)
	}
	q := r.requestOf(h.Record)
	q.Charges, q.Spent, q.Time = true, rounds, time.Now().UnixMilli()
	return r.WriteRequest(q)
}

// requestOf returns the folder's request for a job, or one that asks for nothing.
func (r *Run) requestOf(rec *job.Record) Request {
	for _, q := range r.Requests() {
		if q.Job == rec.Name && q.Submission == rec.SubmissionID() {
			return q
		}
	}
	return Request{Job: rec.Name, Submission: rec.SubmissionID()}
}

// WriteRequest stores a request, and replaces an earlier one for its job.
func (r *Run) WriteRequest(q Request) error {
	text, _ := json.Marshal(q) // No field can fail to encode.
	return checkpoint.WriteFile(r.RequestPath(q.Job), append(text, '\n'))
}

// Withdraw removes the request for a job, if there is one.
func (r *Run) Withdraw(name string) error {
	if err := os.Remove(r.RequestPath(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Requests returns the requests in the folder. One that cannot be read has only its job's name, and is never due.
func (r *Run) Requests() (all []Request) {
	for _, path := range r.match(requestFiles) {
		var q Request
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) { // Another launcher has just applied it.
			continue
		}
		if err != nil || json.Unmarshal(text, &q) != nil {
			q = Request{}
		}
		file := filepath.Base(path)
		q.Job = file[len("resume-") : len(file)-len(".json")]
		all = append(all, q)
	}
	return all
}
