// Package trace records the timing of tensors between workers and shards. Each process of a benchmark keeps a [Log] of
// what it did with each chunk and when, and [Chrome] merges the logs into one trace.
package trace

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"tributary/comm/wire"
)

// These are the values of Event.What.
const (
	Sent    = "sent"    // encoded and passed to the connection
	Arrived = "arrived" // read from the connection and queued
	Handled = "handled" // a worker's session or a shard worked on it
)

// Event is one line of a log. Times are in nanoseconds, and are comparable between processes on one machine.
type Event struct {
	What  string    `json:"what"`
	Kind  wire.Kind `json:"kind"`
	Shard uint32    `json:"shard"`
	Rank  uint32    `json:"rank"`
	Step  uint64    `json:"step"` // for parameters, the step that produced them
	Chunk uint32    `json:"chunk"`
	Bytes int       `json:"bytes"`
	At    int64     `json:"at"`
	Took  int64     `json:"took,omitempty"`
}

// Log records the trace events of one process in a file. A nil Log records nothing and costs nothing. It is safe for
// concurrent use.
type Log struct {
	lo, hi uint64
	start  time.Time

	mu   sync.Mutex
	file *os.File
	out  *bufio.Writer // guarded by mu
	left int           // remaining line budget; guarded by mu
	err  error         // the first error; guarded by mu
}

// maxLines is the maximum number of events in a log.
const maxLines = 1 << 19

// Create creates a log file at path that records the steps in [lo, hi).
func Create(path string, lo, hi uint64) (*Log, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, fmt.Errorf("trace: %w", err)
	}
	return &Log{lo: lo, hi: hi, start: time.Now(), file: f, out: bufio.NewWriterSize(f, 1<<16), left: maxLines}, nil
}

// Span measures one operation on a message, from [Log.Begin] to [Span.End].
type Span struct {
	log   *Log
	event Event
	began time.Time
}

// Begin starts timing an operation on a message with a tensor of the given size. The span does not retain h. Other
// messages, and steps outside the log's range, are not recorded.
func (l *Log) Begin(h *wire.Header, bytes int) Span {
	if l == nil || h.Kind != wire.Push && !h.Kind.HasParams() {
		return Span{}
	}
	kind, step := h.Kind, h.Step
	if kind.HasParams() {
		kind = wire.Params
		if step == 0 {
			return Span{} // the first parameters come from no step
		}
		step--
	}
	if step < l.lo || step > l.hi { // step hi is not recorded, but flushes the log
		return Span{}
	}
	return Span{log: l, event: Event{Kind: kind, Shard: h.Shard, Rank: h.Rank, Step: step, Chunk: h.Chunk, Bytes: bytes}, began: time.Now()}
}

// End records an event of type what, with the time since Begin as its duration.
func (s *Span) End(what string) {
	if s.log != nil {
		s.event.What, s.event.Took = what, int64(time.Since(s.began))
		s.log.write(s.event, s.began)
	}
}

// Note records an instantaneous event of type what for the message h.
func (l *Log) Note(what string, h *wire.Header, bytes int) {
	if s := l.Begin(h, bytes); s.log != nil {
		s.event.What = what
		l.write(s.event, s.began)
	}
}

func (l *Log) write(e Event, began time.Time) {
	// The monotonic clock of this process, counted from when the log began.
	e.At = l.start.UnixNano() + int64(began.Sub(l.start))
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.Step < l.hi && l.left > 0 && l.err == nil {
		l.left--
		l.err = json.NewEncoder(l.out).Encode(&e)
	}
	if e.Step >= l.hi && l.err == nil {
		l.err = l.out.Flush()
	}
}

// Close flushes and closes the log file, and returns any write error.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.err, l.out.Flush(), l.file.Close())
}
