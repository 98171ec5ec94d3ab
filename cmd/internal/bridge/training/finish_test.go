package training

import (
	"context"
	"errors"
	"testing"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/test/bubble"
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

// stopping is a stepper whose job ends after a number of updates.
type stopping struct {
	stepper
	at uint64
}

func (s stopping) AwaitEnd(context.Context) (uint64, error) { return s.at, nil }

func TestLeavingScriptMakesNoFurtherStep(t *testing.T) {
	journal := newJournal(t)
	if err := journal.Folder().SetLeaving(); err != nil {
		t.Fatal(err)
	}
	for at, want := range map[uint64]error{3: nil, 4: attach.ErrLeaving} {
		core := &Core{Options: Options{Journal: journal}}
		l := &loop{member: &member{Core: core, record: &job.Record{Name: "j"}, steps: stopping{at: at}}}
		if _, err := l.finish(t.Context(), &finishRequest{Step: 3}); !errors.Is(err, want) {
			t.Errorf("the job stops at step %d: got %v, want %v", at, err, want)
		}
	}
}
