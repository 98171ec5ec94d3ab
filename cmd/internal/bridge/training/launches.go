package training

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
	"tributary/cmd/internal/bridge/attach"
	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/job"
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
	*member
	script  *script            // nil until the script is part of the experiment
	answers *nats.Subscription // answers on [launchSubject]
	// foundEnded is true if the job's earlier launch was silent, and had no live worker, before this script joined.
	foundEnded bool
	leads      bool // in the latest work

	mu      sync.Mutex
	checked time.Time // when [membership.checkDisplaced] last read the experiment; guarded by mu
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
func (m *membership) liveLaunch(ctx context.Context, rec *job.Record, e *experiment) (launch string, alive bool) {
	for range launchQuestions {
		asking, cancel := context.WithTimeout(ctx, launchPatience)
		answer, err := comm.Raw(m.Control).RequestWithContext(asking, launchSubject(rec), nil)
		cancel()
		if err == nil {
			return string(answer.Data), true
		}
		// Once this script has joined, the live workers include its own launch, so the earlier finding stands.
		if errors.Is(err, nats.ErrNoResponders) || m.foundEnded || m.hasNoOtherWorker(ctx, rec) {
			m.foundEnded = true
			return e.Launch, false
		}
	}
	return e.Launch, true
}

// hasNoOtherWorker reports whether the job's coordinator says that no worker is alive, apart from this one.
func (m *membership) hasNoOtherWorker(ctx context.Context, rec *job.Record) bool {
	var status watch.Status
	err := admin.Command(ctx, comm.Raw(m.Control), rec, "status", "", &status)
	return err == nil && !slices.ContainsFunc(status.Workers, func(w watch.Worker) bool { return w.Alive && w.Name != m.workerName })
}

// checkDisplaced refuses this and all later requests of a script whose job went to another experiment while the script
// was silent. Such a script has lost its ranks, so it is checked when it waits, gains a rank or finds the job ended.
// Any goroutine may call it.
func (m *membership) checkDisplaced(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	// The time has no monotonic reading, because that clock stands while a machine is suspended.
	now := time.Now().Round(0)
	if m.script == nil || now.Sub(m.checked).Abs() < launchPatience {
		return context.Cause(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, launchPatience)
	defer cancel()
	auth, err := m.Authority(limited)
	if err != nil {
		return nil // Training needs no store.
	}
	e, _, err := readExperiment(limited, auth, m.record)
	if err != nil {
		return nil
	}
	m.checked = now
	if conflict := e.conflict(m.script); conflict != "" && e.Launch != m.script.Launch {
		_ = m.answers.Unsubscribe() // It fails only if the subscription has ended.
		m.Conn.Dismiss(attach.ErrUsage.Errorf("job %q was taken over by another launch with other arguments while this process was silent: %s; %s",
			m.record.Name, m.script.runningAdvice(), conflict))
	}
	return context.Cause(ctx)
}

// onWait returns the function with which the worker reports a wait.
func (m *membership) onWait(ctx context.Context) func(string) {
	return func(text string) {
		m.Conn.Waiting(text)
		go m.checkDisplaced(ctx) // The store may be slow, and must not delay the work. A refusal ends ctx.
	}
}

// noteLead tells the launcher if the script takes the lead with this work. Federated rounds have no lasting leader.
func (m *membership) noteLead(ctx context.Context, w *work) {
	takes := w.Leads && (!m.leads || len(w.Gained) > 0)
	m.leads = w.Leads
	if !takes || m.record.Spec.IsFederated() {
		return
	}
	if state, err := m.worker.Ledger(ctx); err == nil {
		m.Journal.Add(attach.Entry{Event: attach.Leads, Job: m.record.Name, Leader: LeadingWorker(&state)})
	}
}

// LeadingWorker returns the name of the worker that has the first rank of a job, or "".
func LeadingWorker(s *ledger.State) string {
	for rank := range s.Ranks {
		if holder, ok := s.Member(rank); ok && s.In(rank) {
			return holder.Worker
		}
	}
	return ""
}

// leaderKey is the suffix of [admin.DataKey] under which a job keeps the launch and task that led its last step.
const leaderKey = ".leader"

// noteLastLeader stores that this script leads the job, if that has finished. A process that comes late on another
// machine then does not lead too. Errors are ignored, because the script must get its model without the store.
func (m *membership) noteLastLeader(ctx context.Context) {
	given := m.script
	if state, err := m.worker.Ledger(ctx); err != nil || !state.Finished || given == nil || given.Launch == "" {
		return
	}
	m.Journal.Add(attach.Entry{Event: attach.Led, Job: m.record.Name})
	ctx, cancel := context.WithTimeout(ctx, launchPatience)
	defer cancel()
	auth, err := m.Authority(ctx)
	if err != nil {
		return
	}
	key := admin.DataKey(m.record) + leaderKey
	stored, _ := auth.Get(ctx, key)
	value := fmt.Appendf(nil, "%d\n%s\n%s", m.record.Spec.Steps, given.Launch, given.Task)
	_, _ = auth.CAS(ctx, authority.Op{Key: key, Value: value, Expect: stored.Revision})
}

// lastLeader returns the launch and task that [membership.noteLastLeader] has stored for the job's present length, or nil.
func (j *jobs) lastLeader(ctx context.Context, rec *job.Record) []string {
	if j.WorkerFile != nil {
		return nil
	}
	auth, err := j.Authority(ctx)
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
