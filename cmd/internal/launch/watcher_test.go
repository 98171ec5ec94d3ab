package launch

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"tributary/cmd/internal/attach"
	"tributary/cmd/internal/proc"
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
