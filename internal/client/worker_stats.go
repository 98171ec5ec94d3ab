package client

import (
	"context"
	"sync/atomic"
	"time"
)

// Times breaks down the time that a worker has spent, for benchmarks.
type Times struct {
	Encode  time.Duration // building and sending frames that carry tensors
	Decode  time.Duration // checking and copying received parameters
	Waiting time.Duration // inside Pull
}

type times struct{ encode, decode, waiting atomic.Int64 }

// Times returns the time that the worker has spent encoding, decoding and waiting.
func (w *Worker) Times() Times {
	return Times{time.Duration(w.times.encode.Load()), time.Duration(w.times.decode.Load()), time.Duration(w.times.waiting.Load())}
}

// Stats returns the session's totals.
func (w *Worker) Stats() SessionStats {
	var s SessionStats
	if err := w.call(context.Background(), func() { s = w.ses.Stats() }); err != nil {
		return w.ses.Stats() // the owning goroutine has ended
	}
	return s
}
