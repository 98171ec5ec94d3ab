package attach

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"tributary/client"
	"tributary/job/plan"
)

func TestLearnerFileOfAnotherSubmissionIsRefused(t *testing.T) {
	s := &server{pipe: &plan.Pipeline{}}
	s.pipe.Job, s.pipe.Submission = "j", 2
	err := s.resume(nil, `{"job":"j","submission":"0000000000000001"}`)
	if !errors.Is(err, errUsage) || !strings.Contains(err.Error(), "earlier submission") {
		t.Errorf("got %v", err)
	}
}

func TestParentLearnsThatItsJobWasSubmittedAgain(t *testing.T) {
	if r := new(server).refusal(fmt.Errorf("job %w", client.ErrResubmitted)); r.Kind != "other job" {
		t.Errorf("got %+v, want the kind that Python raises as JobDiffers", r)
	}
}
