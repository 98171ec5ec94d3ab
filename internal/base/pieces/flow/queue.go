package flow

import (
	"context"
	"time"

	"tributary/internal/base/pieces"
)

// maxTasks limits the goroutines of a queue whose pieces are very short.
const maxTasks = 256

// Queue moves the pieces of one transfer concurrently, and returns their results in order. A piece counts against its
// link's window until its result is taken, so a slow disk or pipe slows the transfer and does not fill the memory. Only
// one goroutine may use a Queue. The zero value is ready for use.
type Queue[T any] struct {
	// Waiting, if set, is called every few seconds while [Queue.Take] waits.
	Waiting func()

	tasks []*task[T]
	bytes int
}

type task[T any] struct {
	link   *Link
	bytes  int
	cancel context.CancelFunc
	done   chan struct{}
	result T // valid once done is closed, as is err
	err    error
}

// Len returns the number of results that have not been taken.
func (q *Queue[T]) Len() int { return len(q.tasks) }

// HasRoom reports whether another piece of the given length may start on l. An empty queue always has room.
func (q *Queue[T]) HasRoom(l *Link, bytes int) bool {
	queued := int(l.queued.Load())
	fitsLink := queued == 0 || queued+bytes <= l.limit()
	return q.Len() == 0 || fitsLink && q.Len() < maxTasks && q.bytes+bytes <= pieces.MaxInFlight
}

// Start calls move in the background. That function moves a piece of the given length with l.Do.
func (q *Queue[T]) Start(ctx context.Context, l *Link, bytes int, move func(context.Context) (T, error)) {
	ctx, cancel := context.WithCancel(ctx)
	t := &task[T]{link: l, bytes: bytes, cancel: cancel, done: make(chan struct{})}
	q.tasks = append(q.tasks, t)
	q.count(l, bytes)
	go func() {
		defer close(t.done)
		defer cancel()
		t.result, t.err = move(ctx)
	}()
}

func (q *Queue[T]) count(l *Link, bytes int) {
	q.bytes += bytes
	l.queued.Add(int64(bytes))
}

// Take waits for the oldest result, and returns it. The queue must not be empty.
func (q *Queue[T]) Take() (T, error) {
	for t := q.tasks[0]; ; {
		select {
		case <-t.done:
			q.tasks[0] = nil
			q.tasks = q.tasks[1:]
			q.count(t.link, -t.bytes)
			return t.result, t.err
		case <-time.After(ShortPatience):
			if q.Waiting != nil {
				q.Waiting()
			}
		}
	}
}

// Clear cancels the pieces in the queue, and waits for their goroutines.
func (q *Queue[T]) Clear() {
	for _, t := range q.tasks {
		t.cancel()
	}
	for _, t := range q.tasks {
		<-t.done
		q.count(t.link, -t.bytes)
	}
	q.tasks = nil
}
