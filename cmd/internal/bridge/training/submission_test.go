package training

import (
	"errors"
	"strings"
	"testing"

	"tributary/cmd/internal/bridge/attach"
	"tributary/job"
	"tributary/job/plan"
)

func TestLearnerFileOfAnotherSubmissionIsRefused(t *testing.T) {
	s := &learner{member: &member{pipe: &plan.Pipeline{}, record: &job.Record{}}}
	s.pipe.Job, s.pipe.Submission = "j", 2
	err := s.resume(nil, `{"job":"j","submission":"0000000000000001"}`)
	if !errors.Is(err, attach.ErrUsage) || !strings.Contains(err.Error(), "earlier submission") {
		t.Errorf("got %v", err)
	}
}
