package admin

import (
	"log/slog"
	"testing"

	"tributary/internal/core/protocol"
	"tributary/internal/server/metrics"
	"tributary/job"
)

// A script that trusted such a status took a stopped job for a new one, and changed it without resuming it.
func TestStartingCoordinatorIsNotCurrent(t *testing.T) {
	rec, plan := &job.Record{Spec: job.Default()}, &protocol.Plan{}
	plan.Steps = rec.Spec.StepCount()
	s := metrics.New(plan, t.TempDir(), slog.Default()).Status()
	if IsCurrent(&s, rec) {
		t.Error("the status of a coordinator that has read no decisions counts as current")
	}
	if s.Amendments = new(0); !IsCurrent(&s, rec) {
		t.Error("the status of a coordinator that runs the job does not count as current")
	}
}
