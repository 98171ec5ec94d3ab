package training

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/comm"
)

type finishRequest struct {
	Step uint64 `json:"step"`
}

// finish asks the joined job to finish after q.Step updates. It replies with the step at which the job will end, or
// with 0 if the parent has to pull first, as after a rollback.
func (l *loop) finish(ctx context.Context, q *finishRequest) (*work, error) {
	for !l.Journal.Folder().IsLeaving() {
		limited, cancel := context.WithTimeout(ctx, l.Patience)
		err := admin.Command(limited, comm.Raw(l.Control), l.record, "finish", strconv.FormatUint(q.Step, 10), nil)
		cancel()
		limited, cancel = context.WithTimeout(ctx, time.Second) // On timeout, resend: the coordinator may be new.
		at, waitErr := l.steps.AwaitEnd(limited)
		cancel()
		if waitErr == nil {
			return &work{Step: at}, nil
		}
		if err != nil || ctx.Err() != nil || !errors.Is(waitErr, context.DeadlineExceeded) {
			return nil, cmp.Or(err, waitErr)
		}
	}
	return l.finishWhileLeaving(ctx, q.Step)
}

// finishWhileLeaving answers a script that asks to finish while its launcher leaves. Scripts do so when they handle
// SIGTERM, and that is no early stopping. So the script only leaves, unless the job ends at its step anyway. If the job
// stops at a later step, the script must not pass its ranks until then: a trainer that resumes there would have lost its
// decision to stop.
func (l *loop) finishWhileLeaving(ctx context.Context, step uint64) (*work, error) {
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	if at, err := l.steps.AwaitEnd(ctx); err == nil && at <= step {
		return &work{Step: at}, nil
	}
	return nil, attach.ErrLeaving.Errorf("job %q is not finished: this process only leaves it, because its launcher is ending", l.record.Name)
}
