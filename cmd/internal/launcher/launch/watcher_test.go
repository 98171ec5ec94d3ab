package launch

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/proc"
)

// watcherOf returns a watcher without a cluster, and its output.
func watcherOf(t *testing.T, states ...processState) (*watcher, *strings.Builder) {
	out := &strings.Builder{}
	l := &launcher{cmd: &Cmd{}, out: &console{stderr: out}, cluster: &runCluster{},
		parts: proc.NewSupervisor(t.Context(), slog.New(slog.DiscardHandler), 1)}
	w := &watcher{l: l, brokers: func() string { return "" }, timeouts: map[stepTimeout]int{}}
	for i, state := range states {
		w.processes = append(w.processes, &process{index: i, state: state})
	}
	return w, out
}

func inJob(event attach.Event, timeout time.Duration) processState {
	return processState{jobs: map[string]attach.Entry{"j": {Event: event, Timeout: timeout}}}
}

func TestThirdTimeoutOfOneStepEndsTheRun(t *testing.T) {
	w, _ := watcherOf(t)
	timeouts := []stepTimeout{{Step: 7}, {Step: 7, Rank: 1}, {Step: 7, Rank: 2}, {Step: 8}, {Step: 7}, {Step: 7}}
	for i, timeout := range timeouts {
		if got := w.endsRun(t.Context(), timeout); got != (i == len(timeouts)-1) {
			t.Errorf("timeout %d ends the run: %v", i, got)
		}
	}
}

func TestOnlyATimedJobEndsWithoutABroker(t *testing.T) {
	for i, state := range []processState{inJob(attach.Joined, time.Minute), inJob(attach.Joined, 0), inJob(attach.Ended, time.Minute)} {
		w, _ := watcherOf(t, state)
		for second := range 100 {
			w.checkBroker(second == 50)
		}
		early := w.verdict
		for range 100 {
			w.checkBroker(false)
		}
		if early != nil || (w.verdict != nil) != (i == 0) {
			t.Errorf("%+v: first %v, then %v", state, early, w.verdict)
		}
	}
}

func TestAbsentProcessIsNamedEveryMinute(t *testing.T) {
	w, out := watcherOf(t, inJob(attach.Joined, 0), processState{ended: true, failure: errors.New("crash")})
	for range 150 {
		w.remindOfProcesses()
	}
	if strings.Count(out.String(), "1 of 2 processes train, without the failed process 1") != 2 {
		t.Errorf("got %q", out)
	}
}

func TestAnHourOfTrainingGivesRestartsBack(t *testing.T) {
	byDefault, given := &Cmd{}, &Cmd{MaxRestarts: new(3)}
	old, young := &process{joinedAt: time.Now().Add(-time.Hour)}, &process{joinedAt: time.Now()}
	if !byDefault.forgives(old) || byDefault.forgives(young) || byDefault.forgives(&process{}) || given.forgives(old) {
		t.Error("want new restarts only after an hour of training, and only without --max-restarts")
	}
}

// silentStore is a coordination store that cannot be listed.
type silentStore struct{ authority.Authority }

func (silentStore) List(context.Context, string) ([]authority.Entry, error) {
	return nil, errors.New("no responders")
}

func TestFailedLastCheckOfAWaitingJobIsReported(t *testing.T) {
	for _, workers := range []map[string]string{{"j": "a-0"}, nil} {
		w, out := watcherOf(t, processState{ended: true, failure: errors.New("crash"), workers: workers})
		w.l.cmd.list = machines.List{}
		w.l.cluster.auth = silentStore{}
		w.checkAwaitedAtEnd(t.Context())
		warned := strings.Contains(out.String(), "no responders") && strings.Contains(out.String(), `job "j" has on_loss: wait`)
		if warned != (workers != nil) {
			t.Errorf("with the waiting jobs %v, the launcher says %q", workers, out)
		}
	}
}
