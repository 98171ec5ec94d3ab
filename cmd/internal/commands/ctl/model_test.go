package ctl

import (
	"strings"
	"testing"

	"tributary/job"
)

// The optimizer's state belongs to the trained tensors, so it is not saved beside other ones.
func TestStateNeedsTheTrainedTensors(t *testing.T) {
	c, rec := &ModelCmd{State: true}, &job.Record{Spec: job.Default()}
	if err := c.check(rec); err != nil {
		t.Errorf("a plain model: %v", err)
	}
	rec.Spec.Loss.Rule = "aqc"
	if err := c.check(rec); err == nil || !strings.Contains(err.Error(), "--state does not fit it") {
		t.Errorf("a model that is saved with its past: %v", err)
	}
}
