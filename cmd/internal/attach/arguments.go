package attach

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/job"
)

// scriptArguments holds the fields of the requests and replies that compare a script's arguments.
type scriptArguments struct {
	// Arguments is a JSON list with the command-line arguments of a training script.
	Arguments json.RawMessage `json:"arguments,omitempty"`
	// Denied, in the reply, says that this process's credentials do not allow reading the stored arguments.
	Denied bool `json:"denied,omitempty"`
	// Script, in the requests "open" and "experiment", is compared with the job's experiment.
	Script *script `json:"script,omitempty"`
	// LaunchRanks is [job.Record.LaunchRanks], in the request "open" and in the reply to "describe".
	LaunchRanks int `json:"launch_ranks,omitempty"`
	// LedBy and FirstWorkers, in the reply to "describe", are the result of [server.lastLeader] and the field workers.
	LedBy        []string `json:"led_by,omitempty"`
	FirstWorkers int      `json:"first_workers,omitempty"`
}

// These suffixes of [admin.DataKey] name the keys of a job's experiment, and of the arguments that 0.3.0 stores.
const (
	experimentKey = ".experiment"
	argumentsKey  = ".arguments"
)

// readExperiment returns the job's experiment, or nil if it has none, and the revision of its key.
func readExperiment(ctx context.Context, auth authority.Authority, rec *job.Record) (*experiment, uint64, error) {
	e := &experiment{}
	stored, err := auth.Get(ctx, admin.DataKey(rec)+experimentKey)
	if err == nil {
		return e, stored.Revision, json.Unmarshal(stored.Value, e)
	}
	if errors.Is(err, authority.ErrNotFound) {
		stored, err = auth.Get(ctx, admin.DataKey(rec)+argumentsKey)
	}
	if errors.Is(err, authority.ErrNotFound) {
		return nil, 0, nil
	} else if err != nil {
		return nil, 0, err
	}
	e.released = true
	return e, 0, json.Unmarshal(stored.Value, &e.Options)
}

// isFirstOfTask reports whether the script has the options with which its task first came to the job in this launch,
// and stores them if the task is new. Each task has its own key, so that the tasks of a large launch do not conflict.
func isFirstOfTask(ctx context.Context, auth authority.Authority, rec *job.Record, given *script) (bool, error) {
	key := fmt.Sprintf("%s%s.task-%x", admin.DataKey(rec), experimentKey, given.Task)
	own := optionsDigest(significant(given.Options))
	for {
		stored, err := auth.Get(ctx, key)
		if err != nil && !errors.Is(err, authority.ErrNotFound) {
			return false, err
		}
		if digest, launch, _ := strings.Cut(string(stored.Value), " "); launch == given.Launch {
			return digest == own || digest == optionsDigest(given.Options), nil // Earlier releases stored the latter.
		}
		_, err = auth.CAS(ctx, authority.Op{Key: key, Value: []byte(own + " " + given.Launch), Expect: stored.Revision})
		if !errors.Is(err, authority.ErrConflict) {
			return true, err
		}
	}
}

// checkExperiment refuses a script with other options while another launch trains the job. With enter, it also makes
// the script part of the job's experiment. Other errors only cause a warning, because training needs no store.
func (s *server) checkExperiment(ctx context.Context, rec *job.Record, given *script, enter bool) error {
	if given == nil || s.WorkerFile != nil || s.member.script != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.Patience+launchQuestions*launchPatience)
	defer cancel()
	err := s.tryExperiment(ctx, rec, given, enter)
	for errors.Is(err, authority.ErrConflict) {
		err = s.tryExperiment(ctx, rec, given, enter)
	}
	if errors.Is(err, errUsage) {
		return err
	}
	if err != nil && enter {
		s.warn(fmt.Sprintf("job %q: the script's arguments were not compared with the stored ones: %v", rec.Name, err))
	}
	return nil
}

// tryExperiment makes one attempt for [server.checkExperiment].
func (s *server) tryExperiment(ctx context.Context, rec *job.Record, given *script, enter bool) error {
	auth, err := s.Authority(ctx)
	if err != nil {
		return err
	}
	e, revision, err := readExperiment(ctx, auth, rec)
	if err != nil {
		return err
	}
	difference, together := e.difference(given), false
	if e.hasSibling(given) {
		difference = ""
		if _, err := isFirstOfTask(ctx, auth, rec, given); err != nil {
			return err
		}
	}
	if difference != "" {
		var launch string
		launch, together = s.liveLaunch(ctx, rec, e)
		if conflict := e.conflict(given); conflict != "" && together && launch != given.Launch {
			return errUsage.errorf("job %q is being trained by another launch with other arguments: %s; %s",
				rec.Name, given.runningAdvice(), conflict)
		}
	}
	if !enter {
		return nil
	}
	next := e.after(given, together)
	if next != nil && s.worker != nil {
		// A worker can join a job that has ended. It trains nothing there, so the job keeps its experiment.
		status, err := admin.StatusOf(ctx, comm.Raw(s.Control), rec)
		for err != nil && ctx.Err() == nil { // The job may be changing its coordinator.
			admin.Sleep(ctx, 100*time.Millisecond)
			status, err = admin.StatusOf(ctx, comm.Raw(s.Control), rec)
		}
		if err != nil || status.Ended() {
			return err
		}
	}
	if err := s.enterExperiment(ctx, auth, rec, given, next, revision); err != nil {
		return err
	}
	if together && e.conflict(given) != "" {
		s.warn(fmt.Sprintf("job %q has live workers with other arguments, and this process trains the same model: %s; %s",
			rec.Name, given.runningAdvice(), difference))
	} else if difference != "" {
		s.warn(fmt.Sprintf("job %q continues with other arguments: %s", rec.Name, difference))
	}
	return nil
}

// enterExperiment starts to answer with the script's launch, and then stores next unless it is nil. In this order, a
// process that reads the experiment also finds its script alive.
func (s *server) enterExperiment(ctx context.Context, auth authority.Authority, rec *job.Record, given *script,
	next *experiment, revision uint64) error {
	nc := comm.Raw(s.Control)
	sub, err := nc.Subscribe(launchSubject(rec), func(m *nats.Msg) {
		_ = m.Respond([]byte(given.Launch)) // Without an answer, the asking process goes by the stored launch.
	})
	if err != nil {
		return err
	}
	if err = nc.FlushWithContext(ctx); err == nil && next != nil {
		value, _ := json.Marshal(next) // Strings always encode.
		_, err = auth.CAS(ctx, authority.Op{Key: admin.DataKey(rec) + experimentKey, Value: value, Expect: revision})
	}
	if err != nil {
		return errors.Join(err, sub.Unsubscribe())
	}
	s.member.mu.Lock()
	defer s.member.mu.Unlock()
	s.member.script = given
	s.member.answers = sub
	return nil
}

// checkFinished refuses a script that wants to train a finished job with other options than the job had. If a worker's
// credentials bar this process from the store, it only sets Denied.
func (s *server) checkFinished(ctx context.Context, q *request) (r reply, err error) {
	if r.Denied = s.WorkerFile != nil; r.Denied || q.Script == nil {
		return r, nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return r, err
	}
	rec, err := admin.Job(ctx, auth, q.Name)
	if err != nil {
		return r, err
	}
	e, _, err := readExperiment(ctx, auth, rec)
	if err != nil {
		return r, fmt.Errorf("job %q: read the stored arguments: %w", q.Name, err)
	}
	if e.hasSibling(q.Script) {
		if first, err := isFirstOfTask(ctx, auth, rec, q.Script); first || err != nil {
			return r, err
		}
	}
	if conflict := e.conflict(q.Script); conflict != "" {
		return r, errUsage.errorf("job %q finished with other arguments, so nothing would be trained: %s; %s",
			q.Name, q.Script.Advice, conflict)
	}
	if difference := e.difference(q.Script); difference != "" {
		r.Warning = fmt.Sprintf("job %q finished with other arguments, and this run gets its model: %s", q.Name, difference)
		s.Journal.Add(Entry{Event: Reused, Job: q.Name})
	}
	return r, nil
}

// swapArguments returns the stored arguments of the last script that trained the job (older jobs have none), and stores
// the request's arguments, if any. If a worker's credentials bar this process from the store, it only sets Denied.
// Only the Python package of release 0.3.0 sends this request.
func (s *server) swapArguments(ctx context.Context, q *request) (r reply, err error) {
	if r.Denied = s.WorkerFile != nil; r.Denied {
		return r, nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return r, err
	}
	rec, err := admin.Job(ctx, auth, q.Name)
	if err != nil {
		return r, err
	}
	key := admin.DataKey(rec) + argumentsKey
	stored, err := auth.Get(ctx, key)
	if errors.Is(err, authority.ErrNotFound) {
		err = nil
	}
	if r.Arguments = stored.Value; err == nil && q.Arguments != nil && !bytes.Equal(q.Arguments, stored.Value) {
		_, err = auth.CAS(ctx, authority.Op{Key: key, Value: q.Arguments, Expect: stored.Revision})
	}
	if errors.Is(err, authority.ErrConflict) { // Another process stored its arguments first, and will warn of changes.
		return reply{}, nil
	} else if err != nil {
		return r, fmt.Errorf("job %q: compare the script's arguments with the stored ones: %w", q.Name, err)
	}
	return r, nil
}
