package attach

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tributary/client"
	"tributary/cmd/internal/watchdog"
	"tributary/job"
)

const stepTimeoutField = "timeouts.step"

// stepTimeoutOfMachines is timeouts.step of a new job of --machines. It is the default timeout of gloo.
const stepTimeoutOfMachines = 30 * time.Minute

func isStepTimeout(c job.Change) bool { return c.Path() == stepTimeoutField }

// withStepTimeout returns a copy of spec that has the launcher's timeouts.step, if the launcher has set one.
func (o *Options) withStepTimeout(spec *job.Spec) *job.Spec {
	with := *spec
	if o.StepTimeout != nil {
		with.Timeouts.Step = job.Duration(*o.StepTimeout)
	}
	return &with
}

// addStepTimeout returns the edit of rec with the launcher's timeouts.step, which overrides the script's and the job's.
func (o *Options) addStepTimeout(e edit, rec *job.Record) edit {
	if o.StepTimeout != nil {
		e.changes = slices.DeleteFunc(e.changes, isStepTimeout)
		e.changes = append(e.changes, rec.Spec.Changes(o.withStepTimeout(rec.Spec))...)
	}
	return e
}

// keepOwnStepTimeout applies the edit's timeouts.step to this process alone, because the job cannot be changed now.
func (s *server) keepOwnStepTimeout(e edit, rec *job.Record) {
	if slices.ContainsFunc(e.changes, isStepTimeout) {
		s.StepTimeout = new(time.Duration(rec.Spec.With(e.changes).Timeouts.Step))
		s.warn(fmt.Sprintf("job %q keeps its timeouts.step of %v for its other workers, and this process has %v",
			rec.Name, time.Duration(rec.Spec.Timeouts.Step), *s.StepTimeout))
	}
}

// stalls deals with a parent that holds a step for long.
type stalls struct {
	dog      atomic.Pointer[watchdog.Watchdog] // nil until the parent has sent "watch"
	joined   atomic.Pointer[Entry]             // nil until the parent has joined a job
	turn     sync.Mutex                        // lets one goroutine at a time use dog
	handlers sync.WaitGroup
	trained  sync.Once
	ended    sync.Once
}

// watch starts the parent's watchdog, and sends the parent its end of their socket.
func (s *server) watch(context.Context, *request) (reply, error) {
	if s.stalls.dog.Load() != nil {
		return reply{}, errUsage.errorf("this process is already watched")
	}
	dog, err := watchdog.New(func(fd int) error { return s.sendFile(reply{Socket: true}, fd) })
	s.stalls.dog.Store(dog)
	return reply{}, err
}

// noteJoined tells the launcher that the parent has come to a job.
func (s *server) noteJoined(rec *job.Record) {
	e := Entry{Event: Joined, Job: rec.Name, Timeout: time.Duration(s.withStepTimeout(rec.Spec).Timeouts.Step)}
	e.Nodes = rec.Spec.IsDecentralized()
	if rec.Spec.OnLoss == job.Wait {
		e.Worker = s.name
	}
	s.stalls.joined.Store(&e)
	s.Journal.Add(e)
}

// noteTrained tells the launcher that the parent has trained.
func (s *server) noteTrained() {
	if e := s.stalls.joined.Load(); e != nil {
		s.stalls.trained.Do(func() { s.Journal.Add(Entry{Event: Trained, Job: e.Job, Timeout: e.Timeout}) })
	}
}

// noteEnded tells the launcher that the parent's job has ended.
func (s *server) noteEnded() {
	if e := s.stalls.joined.Load(); e != nil {
		s.stalls.ended.Do(func() { s.Journal.Add(Entry{Event: Ended, Job: e.Job, Timeout: e.Timeout}) })
	}
}

// waitsElsewhere implements [client.Options.WaitsElsewhere].
func (s *server) waitsElsewhere() bool {
	dog := s.stalls.dog.Load()
	return dog != nil && dog.Waits()
}

// onStall implements [client.Options.OnStall].
func (s *server) onStall(stall client.Stall) {
	s.stalls.handlers.Go(func() { s.handleStall(stall) })
}

// handleStall shows where the parent is, and ends it after a timeout. A parent without a watchdog only gets errors.
func (s *server) handleStall(stall client.Stall) {
	s.stalls.turn.Lock()
	defer s.stalls.turn.Unlock()
	dog, joined := s.stalls.dog.Load(), cmp.Or(s.stalls.joined.Load(), &Entry{})
	if !stall.TimedOut {
		if dog != nil {
			dog.Show(stallHeadline(joined, stall))
		}
		return
	}
	s.Journal.Add(Entry{Event: TimedOut, Job: joined.Job, Timeout: joined.Timeout, Step: stall.Step, Rank: stall.Rank, Nodes: joined.Nodes})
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

// close lets the handling of a stall complete, and ends the watch. The worker must be closed.
func (s *stalls) close() {
	s.handlers.Wait()
	if dog := s.dog.Load(); dog != nil {
		dog.Close()
	}
}
