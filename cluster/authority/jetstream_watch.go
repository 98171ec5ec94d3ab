package authority

import (
	"container/list"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Watch implements [Authority]. It fails with ErrUnavailable when the server
// does not answer within the limit, and with ErrStoreLost. Afterwards the
// channel is closed early only when the store is lost, the connection is
// closed for good, or Close is called.
//
// After a reconnection it may take seconds until changes arrive again.
func (j *JetStream) Watch(ctx context.Context, prefix string) (<-chan Entry, error) {
	if err := checkPrefix(prefix); err != nil {
		return nil, fmt.Errorf("watch: %w", err)
	}
	var r reader
	err := j.retry(ctx, func(ctx context.Context) (err error) {
		r, err = j.openReader(ctx, prefix)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("watch %q: %w", prefix, err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.life.Err() != nil {
		r.close()
		return nil, fmt.Errorf("watch %q: %w: %w", prefix, ErrUnavailable, errClosed)
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(j.life, cancel)
	f := &follower{j: j, prefix: prefix, live: map[string]struct{}{}, queue: newEntryQueue()}
	out := make(chan Entry)
	j.watches.Go(func() { // ends with ctx, with Close, or when the store is lost
		defer f.queue.finish()
		f.run(ctx, r)
	})
	j.watches.Go(func() { // ends with ctx, with Close, or when the queue is finished and empty
		defer stop()
		defer cancel()
		defer close(out)
		f.queue.feed(ctx, out)
	})
	return out, nil
}

// follower produces the entries of one watch from a reader's records, and opens a new reader whenever one fails. It is
// used by one goroutine.
type follower struct {
	j      *JetStream
	prefix string
	queue  *entryQueue

	high   uint64              // highest revision seen
	live   map[string]struct{} // keys that exist according to the entries queued so far
	marked bool                // the Marker is queued
}

// run queues the records of r, and of new readers after r fails, until ctx ends or the store is lost.
func (f *follower) run(ctx context.Context, r reader) {
	for {
		f.read(ctx, r)
		r.close()
		for {
			if pause(ctx) != nil {
				return
			}
			var err error
			if r, err = f.j.openReader(ctx, f.prefix); err == nil {
				break
			}
			if isPermanent(err) {
				return
			}
		}
	}
}

// read queues records from r until r fails. Every reader begins with all existing keys, so a known key that is missing
// from them was deleted so long ago that its deletion marker has expired.
func (f *follower) read(ctx context.Context, r reader) {
	present := map[string]bool{} // nil once the reader has caught up
	for {
		if r.caughtUp() && present != nil {
			f.catchUp(present)
			present = nil
		}
		rec, err := r.next(ctx)
		if err != nil {
			return
		}
		if rec.Key == "" || !strings.HasPrefix(rec.Key, f.prefix) {
			continue
		}
		if present != nil {
			present[rec.Key] = !rec.Deleted
		}
		f.apply(rec.Entry)
	}
}

// apply queues e unless it was queued before. Readers deliver in revision order without gaps, so only a revision above
// the highest one seen is new.
func (f *follower) apply(e Entry) {
	if e.Revision <= f.high {
		return
	}
	f.high = e.Revision
	if _, known := f.live[e.Key]; e.Deleted && !known && !f.marked {
		return // deleted before the watch began
	}
	if e.Deleted {
		delete(f.live, e.Key)
	} else {
		f.live[e.Key] = struct{}{}
	}
	f.queue.push(e)
}

func (f *follower) catchUp(present map[string]bool) {
	for _, key := range slices.Sorted(maps.Keys(f.live)) {
		if !present[key] {
			delete(f.live, key)
			f.queue.push(Entry{Key: key, Revision: f.high, Deleted: true})
		}
	}
	if !f.marked {
		f.marked = true
		f.queue.push(Entry{})
	}
}

// entryQueue buffers the entries that the receiver of a watch has not taken yet. It holds at most one entry per key on
// each side of the Marker, so a slow receiver costs no more memory than the store itself.
//
// mu guards the fields below it.
type entryQueue struct {
	wake chan struct{} // capacity 1

	mu       sync.Mutex
	entries  *list.List               // of Entry
	at       map[string]*list.Element // by key, the queued entry that a newer one would replace
	finished bool
}

func newEntryQueue() *entryQueue {
	return &entryQueue{wake: make(chan struct{}, 1), entries: list.New(), at: map[string]*list.Element{}}
}

// push appends e and removes any older queued entry of the same key. An entry queued before the Marker is not removed
// by a later one, because the receiver must have the initial state when it gets the Marker.
func (q *entryQueue) push(e Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e.Marker() {
		clear(q.at)
		q.entries.PushBack(e)
	} else {
		if old, ok := q.at[e.Key]; ok {
			q.entries.Remove(old)
		}
		q.at[e.Key] = q.entries.PushBack(e)
	}
	q.wakeUp()
}

// finish lets feed return once the queue is empty.
func (q *entryQueue) finish() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.finished = true
	q.wakeUp()
}

func (q *entryQueue) wakeUp() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// pop removes and returns the first entry; ok is false if the queue is empty. more reports whether further entries may
// follow.
func (q *entryQueue) pop() (e Entry, ok, more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	first := q.entries.Front()
	if first == nil {
		return Entry{}, false, !q.finished
	}
	e = q.entries.Remove(first).(Entry)
	if q.at[e.Key] == first {
		delete(q.at, e.Key)
	}
	return e, true, true
}

// feed sends the queued entries to out until ctx ends, or until the queue is finished and empty.
func (q *entryQueue) feed(ctx context.Context, out chan<- Entry) {
	for {
		e, ok, more := q.pop()
		if !ok && !more {
			return
		}
		to, wake := out, (<-chan struct{})(nil)
		if !ok {
			to, wake = nil, q.wake
		}
		select {
		case to <- e:
		case <-wake:
		case <-ctx.Done():
			return
		}
	}
}
