package client

import (
	"context"
	"runtime"

	"tributary/comm/wire"
	"tributary/internal/shm"
)

// offloadMeans makes the worker encode its pushes on all cores. It must run on the session's goroutine.
func (w *Worker) offloadMeans() {
	cores := make(chan struct{}, runtime.GOMAXPROCS(0))
	w.ses.pushes.offloadMeans(func(t *meanTask) { w.startMean(t, cores) })
}

// startMean runs a task on a goroutine of its own, and gives the result to the session. cores holds a token for each
// task that is running.
func (w *Worker) startMean(t *meanTask, cores chan struct{}) {
	var files []*shm.File // A rollback may drop the buffers that the task reads.
	for _, c := range t.members {
		for _, tensor := range c.tensors {
			if f, _ := shm.Of(wire.Bytes32(tensor)); f != nil {
				f.Retain()
				files = append(files, f)
			}
		}
	}
	w.others.Go(func() {
		cores <- struct{}{}
		t.run()
		<-cores
		for _, f := range files {
			f.Release()
		}
		_ = w.call(context.Background(), func() { // A worker that has left needs no mean.
			w.ses.pushes.finishMean(t)
			w.send(w.ses.Advance(w.now()))
		})
	})
}
