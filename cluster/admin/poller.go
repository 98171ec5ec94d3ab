package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/internal/core/watch"
	"tributary/job"
)

const (
	// answerTime is how long a node has to answer a request for the status.
	answerTime = time.Second
	// tooOld is the age at which a status counts as stale, so that the coordinator's silence is reported instead.
	tooOld = 2500 * time.Millisecond
)

// NodeState describes the state of a node as its peers observed it, such as "is dead", and how long ago they did.
type NodeState struct {
	Is  string
	Ago time.Duration
}

// StatusPoller polls a job's coordinator for its status and diagnoses what blocks the job, including which process is
// down if the coordinator does not reply. `tributary status`, `tributary up` and the live page use it. It is not safe for concurrent
// use.
type StatusPoller struct {
	NATS *nats.Conn
	Job  *job.Record
	// Fates, if set, returns what is known about unresponsive nodes, by name.
	Fates func(ctx context.Context) map[string]NodeState

	last     watch.Status // the last status from the coordinator
	heard    time.Time    // when last was current, or the time of the first poll if there is none
	answered time.Time    // when the coordinator last answered; the status of an idle one is older

	streams streamCounts
}

// Status returns the job's status within three seconds, even if a process does not respond. It then returns the last
// known status, whose Age shows how old it is.
func (l *StatusPoller) Status(ctx context.Context) watch.Status {
	first := l.heard.IsZero()
	if first {
		l.heard = time.Now()
		l.last = watch.Status{Job: l.Job.Name, State: watch.Unknown, Steps: l.Job.Spec.StepCount(), Coordinator: l.Job.Coordinator}
	}
	limited, cancel := context.WithTimeout(ctx, answerTime)
	s, err := StatusOf(limited, l.NATS, l.Job)
	cancel()
	if err == nil {
		l.answered = time.Now()
		l.last, l.heard = s, time.Now().Add(-time.Duration(s.Age*float64(time.Second)))
	}
	s = l.last
	s.Age = time.Since(l.heard).Seconds()
	if !s.Ended() {
		s.WaitingFor = l.diagnose(ctx, &s, err, first)
	} else if err != nil { // A new poller would name the silent process, too.
		if s.WaitingFor = l.diagnose(ctx, &s, err, first); s.WaitingFor != nil {
			s.WaitingFor.Seconds, s.WaitingFor.Hint = time.Since(l.answered).Seconds(), watch.EndedHint(s.State)
		}
	}
	if !s.Ended() && err == nil {
		l.countStreams(ctx, &s)
	}
	return s
}

// diagnose returns the root cause of what blocks the job, or nil if nothing does. It checks the broker, then the
// servers, then the coordinator, because a failure of an earlier one also makes later ones and the workers look late.
// err is the error of the status request.
func (l *StatusPoller) diagnose(ctx context.Context, s *watch.Status, err error, first bool) *watch.Wait {
	if !l.NATS.IsConnected() {
		return &watch.Wait{Kind: watch.ForBroker, Seconds: s.Age, Text: "the broker", Hint: watch.BrokerHint}
	}
	old := err != nil || s.Age > tooOld.Seconds()
	if !first && !old && s.WaitingFor == nil {
		return nil
	}
	if w := s.WaitingFor; !old && w != nil && w.Kind == watch.ForServer && w.Command != "" {
		return w // the coordinator has given up on the silent servers and needs a new one
	}
	at := WhereIs(ctx, l.NATS, l.Job)
	if w := l.refusing(ctx, at); w != nil {
		return w
	}
	if w := l.silent(ctx, s, at, old); w != nil {
		return w
	}
	if old && (s.Age > tooOld.Seconds() || s.State == watch.Unknown) {
		w := &watch.Wait{Kind: watch.ForCoordinator, Names: []string{at.Coordinator}, Seconds: s.Age, Text: "the coordinator on " + at.Coordinator}
		if err != nil {
			w.Hint = fmt.Sprintf("The status request failed: %v", err)
		}
		return w
	}
	return s.WaitingFor
}

// silent sends health requests to the job's nodes, and returns a Wait that names those that are down, or nil. The
// broker reports an exited process at once. A slow node counts as down only if the job is blocked or its status is
// stale (old).
func (l *StatusPoller) silent(ctx context.Context, s *watch.Status, at Where, old bool) *watch.Wait {
	limited, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	names := at.Nodes()
	gone := make([]bool, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			err := Ask(limited, l.NATS, name, "health", nil, nil)
			gone[i] = errors.Is(err, nats.ErrNoResponders) || err != nil && (old || s.WaitingFor != nil)
		})
	}
	wg.Wait()
	w := &watch.Wait{Kind: watch.ForServer}
	if was := s.WaitingFor; was != nil && was.Kind == watch.ForServer {
		w.Seconds = was.Seconds
	}
	for i, name := range names {
		if gone[i] {
			w.Names = append(w.Names, name)
			if name == at.Coordinator {
				w.Kind, w.Seconds = watch.ForCoordinator, max(w.Seconds, s.Age)
			}
		}
	}
	if len(w.Names) == 0 {
		return nil
	}
	w.Text = watch.List(w.Names)
	if l.Fates != nil {
		limited, cancel := context.WithTimeout(ctx, answerTime)
		defer cancel()
		fates := l.Fates(limited)
		for _, name := range w.Names {
			if f, ok := fates[name]; ok {
				w.Seconds = max(w.Seconds, f.Ago.Seconds())
				w.Hint += fmt.Sprintf("%s %s. ", name, f.Is)
			}
		}
	}
	spec := l.Job.Spec
	w.Hint = cmp.Or(w.Hint, "It does not answer. ") +
		cmp.Or(s.FailoverHint(w.Names, spec.FailoverTimeout()), watch.ReplaceHint(l.Job.Name, time.Duration(spec.Timeouts.Replace)))
	return w
}

// refusing returns a wait for a server that owns shards of the job but cannot run it, or nil if there is none. Such a
// server reports the job as halted, although it is not the coordinator.
func (l *StatusPoller) refusing(ctx context.Context, at Where) *watch.Wait {
	ctx, cancel := context.WithTimeout(ctx, answerTime/4)
	defer cancel()
	names := at.Nodes()
	statuses := make([]watch.Status, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		if name != at.Coordinator {
			wg.Go(func() { _ = Ask(ctx, l.NATS, name, "status", []byte(l.Job.Name), &statuses[i]) }) // Other servers return an error.
		}
	}
	wg.Wait()
	for i, s := range statuses {
		if s.State == watch.Halted {
			return &watch.Wait{Kind: watch.ForServer, Names: names[i : i+1], Text: names[i], Hint: s.Reason}
		}
	}
	return nil
}
