package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/job"
	"tributary/watch"
)

const (
	// answerTime is how long a node has to answer a request for the status.
	answerTime = time.Second
	// tooOld is the age from which an answer says less than the silence after it.
	tooOld = 2500 * time.Millisecond
)

// Look is the eye of `ps status`, `ps up` and the live page on one job: it asks the
// coordinator how the job stands, and says which process is silent if nobody answers. It is used by
// one goroutine at a time.
type Look struct {
	NATS *nats.Conn
	Job  *job.Record
	// Fates, if set, says what became of nodes that do not answer, as far as it is known.
	Fates func(ctx context.Context) map[string]Fate

	last  watch.Status // as the coordinator said it last
	heard time.Time    // when it knew that; the first question, as long as it never answered
}

// Fate is what others saw of a node, as in "is dead", and how long ago.
type Fate struct {
	Is  string
	Ago time.Duration
}

// Status asks how the job stands. It answers within three seconds, whichever process is silent, with what
// was known last; the age says how old that is.
func (l *Look) Status(ctx context.Context) watch.Status {
	first := l.heard.IsZero()
	if first {
		l.heard = time.Now()
		l.last = watch.Status{Job: l.Job.Name, State: watch.Unknown, Steps: l.Job.Spec.StepCount(), Coordinator: l.Job.Coordinator}
	}
	limited, cancel := context.WithTimeout(ctx, answerTime)
	s, err := StatusOf(limited, l.NATS, l.Job)
	cancel()
	if err == nil {
		l.last, l.heard = s, time.Now().Add(-time.Duration(s.Age*float64(time.Second)))
	}
	s = l.last
	s.Age = time.Since(l.heard).Seconds()
	if !s.Ended() {
		s.WaitingFor = l.diagnose(ctx, &s, err, first)
	}
	return s
}

// diagnose finds the first cause: without the broker nobody hears of anybody, and a node that
// is gone leaves workers waiting that the coordinator, if it lives, takes for late.
func (l *Look) diagnose(ctx context.Context, s *watch.Status, err error, first bool) *watch.Wait {
	if !l.NATS.IsConnected() {
		return &watch.Wait{Kind: watch.ForBroker, Seconds: s.Age, Text: "the broker", Hint: watch.BrokerHint}
	}
	old := err != nil || s.Age > tooOld.Seconds()
	if !first && !old && s.WaitingFor == nil {
		return nil
	}
	if w := s.WaitingFor; !old && w != nil && w.Kind == watch.ForServer && w.Command != "" {
		return w // it has given up those that are silent, and wants another
	}
	at := WhereIs(ctx, l.NATS, l.Job)
	if w := l.silent(ctx, s, at, old); w != nil {
		return w
	}
	if old && (s.Age > tooOld.Seconds() || s.State == watch.Unknown) {
		w := &watch.Wait{Kind: watch.ForCoordinator, Names: []string{at.Coordinator}, Seconds: s.Age, Text: "the coordinator on " + at.Coordinator}
		if err != nil {
			w.Hint = fmt.Sprintf("Asked how the job stands, it says: %v", err)
		}
		return w
	}
	return s.WaitingFor
}

// silent asks the job's nodes whether they live. Of one whose process has ended the broker
// says so at once; one that takes its time counts only if the job waits.
func (l *Look) silent(ctx context.Context, s *watch.Status, at Where, old bool) *watch.Wait {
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
	w.Hint = cmp.Or(w.Hint, "It does not answer. ") + watch.ReplaceHint(l.Job.Name, time.Duration(l.Job.Spec.Timeouts.Replace))
	return w
}
