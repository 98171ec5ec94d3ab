package attach

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"tributary/cmd/internal/bridge/watchdog"
	"tributary/internal/client"
	"tributary/job"
)

// Monitor tells the launcher how far the parent has come, and deals with a parent that holds a step for long.
type Monitor struct {
	conn    *Conn
	journal Journal

	dog      atomic.Pointer[watchdog.Watchdog] // nil until the parent has sent "watch"
	joined   atomic.Pointer[Entry]             // nil until the parent has joined a job
	turn     sync.Mutex                        // lets one goroutine at a time use dog
	handlers sync.WaitGroup
	trained  sync.Once
	ended    sync.Once
}

// NewMonitor returns the monitor of the parent at conn.
func NewMonitor(conn *Conn, journal Journal) *Monitor { return &Monitor{conn: conn, journal: journal} }

// Watch starts the parent's watchdog, and sends the parent its end of their socket.
func (m *Monitor) Watch(context.Context, *None) error {
	if m.dog.Load() != nil {
		return ErrUsage.Errorf("this process is already watched")
	}
	dog, err := watchdog.New(func(fd int) error { return m.conn.sendFile(header{Socket: true}, fd) })
	m.dog.Store(dog)
	return err
}

// NoteJoined tells the launcher that the parent has come to a job, with its worker name and its timeouts.step.
func (m *Monitor) NoteJoined(rec *job.Record, worker string, timeout time.Duration) {
	e := Entry{Event: Joined, Job: rec.Name, Timeout: timeout}
	e.Nodes = rec.Spec.IsDecentralized()
	if rec.Spec.OnLoss == job.Wait {
		e.Worker = worker
	}
	m.joined.Store(&e)
	m.journal.Add(e)
}

// NoteTrained tells the launcher that the parent has trained.
func (m *Monitor) NoteTrained() {
	if e := m.joined.Load(); e != nil {
		m.trained.Do(func() { m.journal.Add(Entry{Event: Trained, Job: e.Job, Timeout: e.Timeout}) })
	}
}

// NoteEnded tells the launcher that the parent's job has ended.
func (m *Monitor) NoteEnded() {
	if e := m.joined.Load(); e != nil {
		m.ended.Do(func() { m.journal.Add(Entry{Event: Ended, Job: e.Job, Timeout: e.Timeout}) })
	}
}

// WaitsElsewhere implements [client.Options.WaitsElsewhere].
func (m *Monitor) WaitsElsewhere() bool {
	dog := m.dog.Load()
	return dog != nil && dog.Waits()
}

// OnStall implements [client.Options.OnStall].
func (m *Monitor) OnStall(stall client.Stall) {
	m.handlers.Go(func() { m.handleStall(stall) })
}

// handleStall shows where the parent is, and ends it after a timeout. A parent without a watchdog only gets errors.
func (m *Monitor) handleStall(stall client.Stall) {
	m.turn.Lock()
	defer m.turn.Unlock()
	dog, joined := m.dog.Load(), cmp.Or(m.joined.Load(), &Entry{})
	if !stall.TimedOut {
		if dog != nil {
			dog.Show(stallHeadline(joined, stall))
		}
		return
	}
	m.journal.Add(Entry{Event: TimedOut, Job: joined.Job, Timeout: joined.Timeout, Step: stall.Step, Rank: stall.Rank, Nodes: joined.Nodes})
	if dog != nil {
		dog.ShowLast(stallHeadline(joined, stall))
		dog.End()
	}
}

// stallHeadline returns the line that precedes the parent's stacks.
func stallHeadline(joined *Entry, stall client.Stall) string {
	held := fmt.Sprintf("job %q: this process has held step %d of rank %d for %v", joined.Job, stall.Step, stall.Rank, stall.Held.Truncate(time.Second))
	if joined.Nodes {
		held = fmt.Sprintf("job %q: since round %d, this process has held its nodes for %v", joined.Job, stall.Step, stall.Held.Truncate(time.Second))
	}
	switch {
	case stall.TimedOut:
		return held + ", the limit of timeouts.step, so it gives up its ranks and fails; the limit must exceed the longest validation"
	case stall.Limit > 0:
		return fmt.Sprintf("%s; timeouts.step ends it after %v", held, stall.Limit)
	}
	return held + ", and nothing limits that; to restart a process that hangs, set timeouts.step, as in tributary run --step-timeout 30m"
}

// Close lets the handling of a stall complete, and ends the watch. The worker must be closed.
func (m *Monitor) Close() {
	m.handlers.Wait()
	if dog := m.dog.Load(); dog != nil {
		dog.Close()
	}
}
