package training

import (
	"context"
	"errors"
	"testing"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/bubble"
	"tributary/job"
)

// endless is a stepper whose job has no end in sight.
type endless struct{ stepper }

func (endless) AwaitEnd(ctx context.Context) (uint64, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

// The script has no connection, so any request to the coordinator fails the test.
func TestLeavingScriptCannotFinishTheJob(t *testing.T) {
	journal := newJournal(t)
	if err := journal.Folder().SetLeaving(); err != nil {
		t.Fatal(err)
	}
	bubble.Test(t, func(t *testing.T) {
		core := &Core{Options: Options{Journal: journal}}
		l := &loop{member: &member{Core: core, record: &job.Record{Name: "j"}, steps: endless{}}}
		if _, err := l.finish(t.Context(), &finishRequest{Step: 3}); !errors.Is(err, attach.ErrLeaving) {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}
