package attach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/job"
	"tributary/watch"
)

// A process asks the other scripts of a job up to launchQuestions times for their launch, and waits launchPatience for
// each answer. It waits only if all of them are paused or cut off.
const (
	launchQuestions = 3
	launchPatience  = 2 * time.Second
)

// launchSubject returns the subject on which the live scripts of a job answer with their launch.
func launchSubject(rec *job.Record) string {
	return "tb." + rec.Name + ".launch." + rec.SubmissionID().String()
}

// membership is a script's part in the experiment of its job.
type membership struct {
	script  *script            // nil until the script is part of the experiment
	answers *nats.Subscription // answers on [launchSubject]
	// foundEnded is true if the job's earlier launch was silent, and had no live worker, before this script joined.
	foundEnded bool

	mu      sync.Mutex
	checked time.Time // when [server.checkDisplaced] last read the experiment; guarded by mu
}

// end stops answering for a script that has left. The connection may outlive it.
func (m *membership) end() {
	if m.answers != nil {
		_ = m.answers.Unsubscribe() // It fails only if the subscription has ended.
	}
}

// liveLaunch reports whether a script of the job is alive, and returns its launch. The coordinator's list of workers
// alone would not do: it lacks a script that is about to join, and still has one that was killed a moment ago. It
// decides about silent scripts, whose sockets the broker keeps for minutes after their machine has failed.
func (s *server) liveLaunch(ctx context.Context, rec *job.Record, e *experiment) (launch string, alive bool) {
	for range launchQuestions {
		asking, cancel := context.WithTimeout(ctx, launchPatience)
		answer, err := comm.Raw(s.Control).RequestWithContext(asking, launchSubject(rec), nil)
		cancel()
		if err == nil {
			return string(answer.Data), true
		}
		// Once this script has joined, the live workers include its own launch, so the earlier finding stands.
		if errors.Is(err, nats.ErrNoResponders) || s.member.foundEnded || s.hasNoOtherWorker(ctx, rec) {
			s.member.foundEnded = true
			return e.Launch, false
		}
	}
	return e.Launch, true
}

// hasNoOtherWorker reports whether the job's coordinator says that no worker is alive, apart from this one.
func (s *server) hasNoOtherWorker(ctx context.Context, rec *job.Record) bool {
	var status watch.Status
	err := admin.Command(ctx, comm.Raw(s.Control), rec, "status", "", &status)
	return err == nil && !slices.ContainsFunc(status.Workers, func(w watch.Worker) bool { return w.Alive && w.Name != s.workerName })
}

// checkDisplaced refuses this and all later requests of a script whose job went to another experiment while the script
// was silent. Such a script has lost its ranks, so it is checked when it waits, gains a rank or finds the job ended.
// Any goroutine may call it.
func (s *server) checkDisplaced(ctx context.Context) error {
	m := &s.member
	m.mu.Lock()
	defer m.mu.Unlock()
	// The time has no monotonic reading, because that clock stands while a machine is suspended.
	now := time.Now().Round(0)
	if m.script == nil || now.Sub(m.checked).Abs() < launchPatience {
		return context.Cause(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, launchPatience)
	defer cancel()
	auth, err := s.Authority(limited)
	if err != nil {
		return nil // Training needs no store.
	}
	e, _, err := readExperiment(limited, auth, s.record)
	if err != nil {
		return nil
	}
	m.checked = now
	if conflict := e.conflict(m.script); conflict != "" && e.Launch != m.script.Launch {
		_ = m.answers.Unsubscribe() // It fails only if the subscription has ended.
		s.dismiss(errUsage.errorf("job %q was taken over by another launch with other arguments while this process was silent: %s; %s",
			s.record.Name, m.script.runningAdvice(), conflict))
	}
	return context.Cause(ctx)
}

// onWait returns the function with which the worker reports a wait.
func (s *server) onWait(ctx context.Context) func(string) {
	return func(text string) {
		s.waiting(text)
		go s.checkDisplaced(ctx) // The store may be slow, and must not delay the work. A refusal ends ctx.
	}
}

// leaderKey is the suffix of [admin.DataKey] under which a job keeps the launch and task that led its last step.
const leaderKey = ".leader"

// noteLastLeader stores that this script leads the job, if that has finished. A process that comes late on another
// machine then does not lead too. Errors are ignored, because the script must get its model without the store.
func (s *server) noteLastLeader(ctx context.Context) {
	given := s.member.script
	if state, err := s.worker.Ledger(ctx); err != nil || !state.Finished || given == nil || given.Launch == "" {
		return
	}
	s.Journal.Add(Entry{Event: Led, Job: s.record.Name})
	ctx, cancel := context.WithTimeout(ctx, launchPatience)
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return
	}
	key := admin.DataKey(s.record) + leaderKey
	stored, _ := auth.Get(ctx, key)
	value := fmt.Appendf(nil, "%d\n%s\n%s", s.record.Spec.Steps, given.Launch, given.Task)
	_, _ = auth.CAS(ctx, authority.Op{Key: key, Value: value, Expect: stored.Revision})
}

// lastLeader returns the launch and task that [server.noteLastLeader] has stored for the job's present length, or nil.
func (s *server) lastLeader(ctx context.Context, rec *job.Record) []string {
	if s.WorkerFile != nil {
		return nil
	}
	auth, err := s.Authority(ctx)
	if err != nil {
		return nil
	}
	return storedLeader(ctx, auth, rec)
}

// HasLastLeader reports whether a script is known to have led the finished job with this name.
func HasLastLeader(ctx context.Context, auth authority.Authority, name string) bool {
	rec, err := admin.Job(ctx, auth, name)
	return err == nil && storedLeader(ctx, auth, rec) != nil
}

func storedLeader(ctx context.Context, auth authority.Authority, rec *job.Record) []string {
	stored, _ := auth.Get(ctx, admin.DataKey(rec)+leaderKey)
	if leader, ok := strings.CutPrefix(string(stored.Value), fmt.Sprintln(rec.Spec.Steps)); ok {
		return strings.SplitN(leader, "\n", 2)
	}
	return nil
}
