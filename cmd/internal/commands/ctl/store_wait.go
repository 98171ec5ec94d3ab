package ctl

import (
	"context"
	"errors"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/frontend/follow"
	"tributary/internal/core/watch"
)

var errStoreLost = errors.New("the launchers have lost the brokers' majority")

// storeWait is the context of a command that waits for the store. Launchers notice a power cut only after some seconds,
// and the context then ends, so that the command can turn to the run's folder.
type storeWait struct {
	context.Context
	cancel       context.CancelCauseFunc
	stopWatching func()
}

// untilStoreIsLost begins the wait for the store of a job. The caller must call end.
func (at location) untilStoreIsLost(ctx context.Context, flags *follow.ClusterFlags, job string) *storeWait {
	w, run := &storeWait{}, at.folder(flags)
	w.Context, w.cancel = context.WithCancelCause(ctx)
	watching, stop := context.WithCancel(w)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for run != nil && admin.Sleep(watching, 250*time.Millisecond) {
			if lacksStore(run.Absence().Status(job)) {
				w.cancel(errStoreLost)
			}
		}
	}()
	w.stopWatching = func() { stop(); <-stopped }
	return w
}

// answered takes note that the store has answered, and reports whether that was in time.
func (w *storeWait) answered() bool {
	w.stopWatching()
	return w.Err() == nil
}

// isLost reports whether the launchers' report has ended the wait.
func (w *storeWait) isLost() bool { return context.Cause(w) == errStoreLost }

func (w *storeWait) end() {
	w.stopWatching()
	w.cancel(nil)
}

// lacksStore reports whether a launcher's report says that a job is stalled for want of brokers.
func lacksStore(reported watch.Status, stands bool) bool {
	return stands && reported.WaitingFor.Kind == watch.ForBroker
}
