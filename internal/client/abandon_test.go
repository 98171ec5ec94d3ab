package client

import (
	"context"

	"tributary/internal/base/role"
	"tributary/optim"
)

// AbandonSlot leaves the worker as a call of [Worker.Slot] does that fails before its answer arrives, as at the job's end.
func (w *Worker) AbandonSlot(ctx context.Context, work *Work, i int) error {
	err := w.call(ctx, func() { w.send(w.ses.Evaluate(role.Slots+optim.Point(i), work.Version, w.now())) })
	if err != nil {
		return err
	}
	return w.wait(ctx, func() bool { return w.ses.pulls.eval.left == 0 })
}
