package client

import (
	"runtime"

	"tributary/internal/base/packed"
	"tributary/internal/base/shm"
)

// leastTask is the number of values from which a task takes much longer than passing it to another goroutine.
const leastTask = 1 << 16

// offloadTasks makes the worker prepare its pushes on all cores, unless its chunks are small. It must run on the
// session's goroutine.
func (w *Worker) offloadTasks() {
	if p := w.ses.plan; p.Layout.Chunk(0).Len()*max(1, p.Bundle) < leastTask {
		return
	}
	cores := make(chan struct{}, runtime.GOMAXPROCS(0))
	w.prepared = make(chan *chunkTask, 64)
	w.ses.pushes.offloadTasks(func(t *chunkTask) { w.startTask(t, cores) })
}

// startTask runs a task on a goroutine of its own, and passes it back to the session's. cores holds a token for each
// task that is running.
func (w *Worker) startTask(t *chunkTask, cores chan struct{}) {
	files := retainMemory(t)
	w.others.Go(func() {
		cores <- struct{}{}
		t.run()
		<-cores
		for _, f := range files {
			f.Release()
		}
		select {
		case w.prepared <- t:
		case <-w.ended:
		}
	})
}

// retainMemory retains and returns the shared memory that t uses, which a rollback may drop.
func retainMemory(t *chunkTask) (files []*shm.File) {
	retain := func(values packed.Vector) {
		if f, _ := shm.Of(values.Bytes()); f != nil {
			f.Retain()
			files = append(files, f)
		}
	}
	for _, c := range t.members {
		for _, tensor := range c.tensors {
			retain(tensor)
		}
	}
	for _, x := range t.writes {
		retain(x.vector())
	}
	return files
}

// finishTasks gives t and all other tasks that have run to the session, and sends their chunks.
func (w *Worker) finishTasks(t *chunkTask) {
	w.ses.pushes.finishTask(t)
	for len(w.prepared) > 0 {
		w.ses.pushes.finishTask(<-w.prepared)
	}
	w.send(w.ses.Advance(w.now()))
}
