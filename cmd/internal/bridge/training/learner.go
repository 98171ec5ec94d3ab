package training

import (
	"context"
	"encoding/json"
	"fmt"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
	"tributary/internal/core/ledger"
	"tributary/job"
)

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
	*member
	source  uint32 // the checksum that identifies the parent's data, from its latest "stepped" request
	params  []float32
	pending []int // the fragments that the parent must write to shared memory before its next exchange
}

// savedLearner is a learner's state with the identity of its job.
type savedLearner struct {
	Job        string              `json:"job"`
	First      string              `json:"first"`
	State      client.LearnerState `json:"state"`
	Submission job.SubmissionID    `json:"submission,omitempty"` // absent in the files of earlier releases
}

type learnRequest struct {
	Overlap int    `json:"overlap"` // the inner steps allowed before waiting for a commit; negative: no limit
	Saved   string `json:"saved"`   // the state to resume from, if any
}

// learn makes the parent a DiLoCo learner, and restores the learner's state from q.Saved unless that is empty.
func (l *learner) learn(ctx context.Context, q *learnRequest) (r learnerReply, err error) {
	l.params, r.Chunk = make([]float32, l.pipe.Layout.P), l.pipe.Layout.ChunkLen
	return r, l.worker.WithLearner(ctx, func(x *client.Learner) error {
		x.Overlap = q.Overlap
		return l.resume(x, q.Saved)
	})
}

// save returns the learner's state as JSON, which the parent writes to a file so that it can resume later.
func (l *learner) save(ctx context.Context, _ *attach.None) (r learnerReply, err error) {
	err = l.worker.WithLearner(ctx, func(x *client.Learner) error {
		b, err := json.Marshal(savedLearner{l.pipe.Job, l.record.Initial, x.State(), job.SubmissionID(l.pipe.Submission)})
		r.Saved = string(b)
		return err
	})
	return r, err
}

// due returns the fragments to exchange before the next inner step or, if none are due, the data streams of that step.
func (l *learner) due(ctx context.Context, _ *attach.None) (learnerReply, error) {
	due, err := l.worker.Due(ctx)
	l.pending = due.Fragments
	return learnerReply{Due: due.Fragments, Streams: due.Streams, Rounds: due.Rounds}, err
}

type steppedRequest struct {
	Tokens uint64 `json:"tokens"`
	Source uint32 `json:"source"` // a checksum by which servers detect learners with the same data
	Loss   number `json:"loss"`
	NoLoss bool   `json:"no_loss"` // The user's code has given no loss, so Loss is 0.
}

// stepped records an inner step, and replies like [learner.due].
func (l *learner) stepped(ctx context.Context, q *steppedRequest) (r learnerReply, err error) {
	l.Monitor.NoteTrained()
	if q.Source != l.source {
		l.source = q.Source
		err = l.worker.WithLearner(ctx, func(x *client.Learner) error { x.Source = q.Source; return nil })
	}
	if q.NoLoss {
		l.WarnOfMissingLoss(l.pipe.Spec, anyRank, "pass it as record(loss=loss) before the inner step")
	}
	if err == nil {
		err = l.worker.Stepped(ctx, q.Tokens, float64(q.Loss))
	}
	if err != nil {
		return r, err
	}
	return l.due(ctx, nil)
}

// drain makes all fragments with unsent inner steps due, so that the learner can leave. It replies like [learner.due].
func (l *learner) drain(ctx context.Context, _ *attach.None) (learnerReply, error) {
	if err := l.worker.WithLearner(ctx, func(x *client.Learner) error { x.Drain(); return nil }); err != nil {
		return learnerReply{}, err
	}
	return l.due(ctx, nil)
}

// refuseForNewJob returns the error for a learner that wants to resume in a job that does not exist. text is the
// learner's saved state, which can therefore only belong to another job or to a deleted one.
func refuseForNewJob(text, name string) error {
	var saved savedLearner
	if err := json.Unmarshal([]byte(text), &saved); err != nil {
		return attach.ErrOtherFile.Wrap(err)
	}
	if saved.Job != name {
		return attach.ErrOtherFile.Errorf("it is of job %q, not of %q", saved.Job, name)
	}
	return attach.ErrOtherFile.Errorf("it is of an earlier job %q, which no longer exists", name)
}

// resume restores x from the parent's saved state, after checking that the state belongs to the joined job.
func (l *learner) resume(x *client.Learner, text string) error {
	if text == "" {
		return nil
	}
	var saved savedLearner
	err := json.Unmarshal([]byte(text), &saved)
	switch {
	case err != nil:
	case saved.Job != l.pipe.Job:
		err = fmt.Errorf("it is of job %q, not of %q", saved.Job, l.pipe.Job)
	case saved.First != l.record.Initial:
		err = fmt.Errorf("it is of an earlier job %q, which began with other parameters", saved.Job)
	case saved.Submission != 0 && uint64(saved.Submission) != l.pipe.Submission:
		err = fmt.Errorf("it is of an earlier submission of job %q (%v, now %v)", saved.Job, saved.Submission, job.SubmissionID(l.pipe.Submission))
	default:
		err = x.Resume(saved.State)
	}
	if err != nil {
		return attach.ErrUsage.Wrap(err)
	}
	return nil
}

// exchange sends the fragments that are due, and writes the changed fragments to the parent's memory. It replies like
// [learner.due], and adds which fragments have changed.
func (l *learner) exchange(ctx context.Context, _ *attach.None) (learnerReply, error) {
	if l.params == nil {
		return learnerReply{}, attach.ErrUsage.Errorf("exchange before learn")
	}
	move := func(fragments []int, io func([]byte, int64) error) error {
		for _, f := range fragments {
			for _, r := range l.pipe.ChunksOf(f) {
				if err := io(attach.Raw(l.params[r.Lo:r.Hi]), 4*int64(r.Lo)); err != nil {
					return err
				}
			}
		}
		return nil
	}
	if err := move(l.pending, l.Conn.Memory.Read); err != nil {
		return learnerReply{}, err
	}
	changed, err := l.worker.Exchange(ctx, l.params, l.pending)
	if err == nil {
		err = move(changed, l.Conn.Memory.Write)
	}
	if err != nil {
		return learnerReply{}, err
	}
	r, err := l.due(ctx, nil)
	r.Changed = changed
	return r, err
}
