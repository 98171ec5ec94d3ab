package attach

import (
	"context"
	"encoding/json"
	"fmt"

	"tributary/client"
	"tributary/job"
	"tributary/ledger"
)

// learnerRequest holds the fields of a DiLoCo learner's requests. A field's comment names the operations that read it.
type learnerRequest struct {
	Overlap int    `json:"overlap"` // learn: the inner steps allowed before waiting for a commit; negative: no limit
	Saved   string `json:"saved"`   // open and learn: the state to resume from, if any
	Tokens  uint64 `json:"tokens"`  // stepped: the tokens of the inner step, whose loss is in request.Loss
	Source  uint32 `json:"source"`  // stepped: a checksum by which servers detect learners with the same data
	// Data, in the request "data", describes how the parent reads its data set.
	Data map[string]string `json:"data"`
	// Leave, in the request "model", leaves the job before downloading the model, so that no chunk arrives twice.
	Leave bool `json:"leave"`
}

// learnerReply holds the fields of the replies to a learner's requests.
type learnerReply struct {
	Chunk   int            `json:"chunk,omitempty"` // the number of values in a chunk
	Changed []int          `json:"changed,omitempty"`
	Due     []int          `json:"due,omitempty"`
	Streams ledger.Streams `json:"streams,omitempty"`
	Rounds  uint64         `json:"rounds,omitempty"`
	Saved   string         `json:"saved,omitempty"`
}

// learner is the state of a parent that is a DiLoCo learner, which exchanges the model in fragments.
type learner struct {
	first  string // the digest of the job's initial parameters
	source uint32 // the checksum that identifies the parent's data, from its latest "stepped" request
	params []float32
	due    []int // the fragments that the parent must write to shared memory before its next exchange
}

// savedLearner is a learner's state with the identity of its job.
type savedLearner struct {
	Job        string              `json:"job"`
	First      string              `json:"first"`
	State      client.LearnerState `json:"state"`
	Submission job.SubmissionID    `json:"submission,omitempty"` // absent in the files of earlier releases
}

// learn makes the parent a DiLoCo learner, and restores the learner's state from q.Saved unless that is empty.
func (s *server) learn(ctx context.Context, q *request) (r reply, err error) {
	s.learner.params, r.Chunk = make([]float32, s.pipe.Layout.P), s.pipe.Layout.ChunkLen
	return r, s.worker.WithLearner(ctx, func(x *client.Learner) error {
		x.Overlap = q.Overlap
		return s.resume(x, q.Saved)
	})
}

// save returns the learner's state as JSON, which the parent writes to a file so that it can resume later.
func (s *server) save(ctx context.Context, _ *request) (r reply, err error) {
	err = s.worker.WithLearner(ctx, func(x *client.Learner) error {
		b, err := json.Marshal(savedLearner{s.pipe.Job, s.learner.first, x.State(), job.SubmissionID(s.pipe.Submission)})
		r.Saved = string(b)
		return err
	})
	return r, err
}

// due returns the fragments to exchange before the next inner step or, if none are due, the data streams of that step.
func (s *server) due(ctx context.Context, _ *request) (reply, error) {
	due, err := s.worker.Due(ctx)
	s.learner.due = due.Fragments
	return reply{learnerReply: learnerReply{Due: due.Fragments, Streams: due.Streams, Rounds: due.Rounds}}, err
}

// stepped records an inner step, and replies like [server.due].
func (s *server) stepped(ctx context.Context, q *request) (r reply, err error) {
	s.noteTrained()
	if q.Source != s.learner.source {
		s.learner.source = q.Source
		err = s.worker.WithLearner(ctx, func(x *client.Learner) error { x.Source = q.Source; return nil })
	}
	if q.NoLoss {
		s.warnOfMissingLoss(s.pipe.Spec, anyRank, "pass it as record(loss=loss) before the inner step")
	}
	if err == nil {
		err = s.worker.Stepped(ctx, q.Tokens, float64(q.Loss))
	}
	if err != nil {
		return r, err
	}
	return s.due(ctx, q)
}

// drain makes all fragments with unsent inner steps due, so that the learner can leave. It replies like [server.due].
func (s *server) drain(ctx context.Context, q *request) (reply, error) {
	if err := s.worker.WithLearner(ctx, func(x *client.Learner) error { x.Drain(); return nil }); err != nil {
		return reply{}, err
	}
	return s.due(ctx, q)
}

// refuseForNewJob returns the error for a learner that wants to resume in a job that does not exist. text is the
// learner's saved state, which can therefore only belong to another job or to a deleted one.
func refuseForNewJob(text, name string) error {
	var saved savedLearner
	if err := json.Unmarshal([]byte(text), &saved); err != nil {
		return errOtherFile.wrap(err)
	}
	if saved.Job != name {
		return errOtherFile.errorf("it is of job %q, not of %q", saved.Job, name)
	}
	return errOtherFile.errorf("it is of an earlier job %q, which no longer exists", name)
}

// resume restores l from the parent's saved state, after checking that the state belongs to the joined job.
func (s *server) resume(l *client.Learner, text string) error {
	if text == "" {
		return nil
	}
	var saved savedLearner
	err := json.Unmarshal([]byte(text), &saved)
	switch {
	case err != nil:
	case saved.Job != s.pipe.Job:
		err = fmt.Errorf("it is of job %q, not of %q", saved.Job, s.pipe.Job)
	case saved.First != s.learner.first:
		err = fmt.Errorf("it is of an earlier job %q, which began with other parameters", saved.Job)
	case saved.Submission != 0 && uint64(saved.Submission) != s.pipe.Submission:
		err = fmt.Errorf("it is of an earlier submission of job %q (%v, now %v)", saved.Job, saved.Submission, job.SubmissionID(s.pipe.Submission))
	default:
		err = l.Resume(saved.State)
	}
	if err != nil {
		return errUsage.wrap(err)
	}
	return nil
}

// exchange sends the fragments that are due, and writes the changed fragments to the parent's memory. It replies like
// [server.due], and adds which fragments have changed.
func (s *server) exchange(ctx context.Context, q *request) (reply, error) {
	l := &s.learner
	if l.params == nil {
		return reply{}, errUsage.errorf("exchange before learn")
	}
	move := func(fragments []int, io func([]byte, int64) (int, error)) error {
		for _, f := range fragments {
			for _, r := range s.pipe.ChunksOf(f) {
				if _, err := io(raw(l.params[r.Lo:r.Hi]), 4*int64(r.Lo)); err != nil {
					return fmt.Errorf("memory shared with the parent: %w", err)
				}
			}
		}
		return nil
	}
	if err := move(l.due, s.Memory.ReadAt); err != nil {
		return reply{}, err
	}
	changed, err := s.worker.Exchange(ctx, l.params, l.due)
	if err == nil {
		err = move(changed, s.Memory.WriteAt)
	}
	if err != nil {
		return reply{}, err
	}
	r, err := s.due(ctx, q)
	r.Changed = changed
	return r, err
}
