package client

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/job"
	"tributary/job/plan"
)

var (
	// ErrResubmitted ends a worker or a reader whose job was deleted: its name now belongs to another submission.
	ErrResubmitted = errors.New("was deleted and submitted again")
	// ErrAmended ends a worker that was absent while its job was stopped and given other settings for workers.
	ErrAmended = errors.New("was changed while this worker was disconnected")
)

// resubmittedAfter is how long a process must receive messages only from another submission before it concludes that
// its own job was deleted. One message proves nothing, because a server that was paused may still send messages of a
// deleted job. The coordinator of a live job sends a message every 200 to 400 ms.
const resubmittedAfter = 2 * time.Second

// submissionFilter passes the messages of one submission, and detects that another one has taken the job's name.
type submissionFilter struct {
	id         uint64        // 0: unknown, and every message passes
	otherSince time.Duration // time of the first foreign message since the last one that passed; 0 if none
}

// pass reports whether a message may be handled. The error wraps [ErrResubmitted].
func (f *submissionFilter) pass(h *wire.Header, now time.Duration) (bool, error) {
	switch {
	case !h.OtherSubmission(f.id):
		f.otherSince = 0
		return true, nil
	case f.otherSince == 0:
		f.otherSince = max(now, 1)
	case now-f.otherSince >= resubmittedAfter:
		return false, fmt.Errorf("job %q %w (submission %v, was %v): restart this process to use the new job",
			h.Job, ErrResubmitted, job.SubmissionID(h.Submission), job.SubmissionID(f.id))
	}
	return false, nil
}

// screen reports whether a message belongs to the session's submission. A session that was not configured with a
// submission adopts the submission of the coordinator that admits it.
func (s *Session) screen(h *wire.Header) bool {
	if s.plan == nil && s.cfg.Submission == 0 && h.Submission != 0 {
		if h.OtherSubmission(s.submission.id) {
			s.led = ledger.Follower{} // these decisions belonged to another job
		}
		s.submission.id = h.Submission
	}
	ok, err := s.submission.pass(h, s.now)
	if ok {
		s.joining.noteMessage()
	} else if err != nil {
		s.abandon(err)
	}
	return ok
}

// checkAmended ends the session if the record with which it is admitted again has other settings for workers. Otherwise
// it would, for example, hold ranks for steps that it does not compute.
func (s *Session) checkAmended(record []byte) {
	was, errWas := job.DecodeRecord(s.joining.record)
	now, errNow := job.DecodeRecord(record)
	var what string
	if p, err := plan.Open(record); err == nil && p.Steps != s.plan.Steps {
		what = fmt.Sprintf("%d steps, was %d", s.updateCount(p.Steps), s.updateCount(s.plan.Steps))
	} else if errWas == nil && errNow == nil {
		changes := was.Spec.Changes(now.Spec)
		if i := slices.IndexFunc(changes, job.Change.AffectsWorkers); i >= 0 {
			what = changes[i].String()
		}
	}
	if what != "" {
		s.abandon(fmt.Errorf("job %q %w (%s): restart this process", s.cfg.Job, ErrAmended, what))
	}
}

// abandon ends the session and its heartbeats, and gives up its contributions.
func (s *Session) abandon(why error) {
	if s.err == nil {
		s.err = why
		s.inc = 0
		s.pushes.discardAll(why)
	}
}
