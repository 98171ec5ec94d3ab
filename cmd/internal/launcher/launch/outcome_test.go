package launch

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/cmd/internal/bridge/attach"
)

func TestFailureOf(t *testing.T) {
	crash := errors.New("crash")
	j, both := []string{"j"}, []string{"i", "j"}
	for name, c := range map[string]struct {
		ends      []scriptEnd
		hasLeader bool
		fails     bool
	}{
		"no failure":                           {ends: []scriptEnd{{}, {}}},
		"during training, or too late":         {ends: []scriptEnd{{}, {err: crash}}},
		"a first start":                        {ends: []scriptEnd{{led: j}, {err: crash, afterTraining: true}}, hasLeader: true, fails: true},
		"all":                                  {ends: []scriptEnd{{err: crash}, {err: crash}}, fails: true},
		"the cause of a halt":                  {ends: []scriptEnd{{err: raised("tributary.errors.Halted: no")}, {err: crash}}, fails: true},
		"a restarted leader":                   {ends: []scriptEnd{{}, {err: crash, served: j, led: j}}, hasLeader: true, fails: true},
		"a leader that came too late to train": {ends: []scriptEnd{{}, {err: crash, led: j}}, hasLeader: true, fails: true},
		"a leader after that one":              {ends: []scriptEnd{{err: crash, served: j, led: j}, {led: j}}, hasLeader: true},
		"a leader beside the failed one":       {ends: []scriptEnd{{led: j}, {err: crash, served: j}}},
		"a leader of another job":              {ends: []scriptEnd{{led: both[:1]}, {err: crash, served: both, led: j}}, hasLeader: true, fails: true},
		"no leader":                            {ends: []scriptEnd{{}, {err: crash, served: j}}, fails: true},
		"a leader of another launcher":         {ends: []scriptEnd{{}, {err: crash, served: j}}, hasLeader: true},
	} {
		if err := failureOf(c.ends, func(string) bool { return c.hasLeader }); errors.Is(err, crash) != c.fails {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func raised(exception string) error { return &scriptError{errors.New("exit status 1"), exception} }

func TestAStartKnowsWhatItHasServedAndLed(t *testing.T) {
	p := &process{index: 1, folder: t.TempDir(), python: true, onEntry: func(*process, attach.Entry) {}}
	p.begin()
	for job, event := range map[string]attach.Event{"late": attach.Joined, "ranks": attach.Serves, "learner": attach.Trained, "told": attach.Led} {
		p.journal.Add(attach.Entry{Event: event, Job: job})
	}
	p.journal.Add(attach.Entry{Event: attach.Led, Job: "other"})
	for job, leader := range map[string]string{"told": "1 ", "other": "10 "} {
		if err := os.WriteFile(filepath.Join(p.folder, ledMark+job), []byte(leader), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if p.run(exec.Command("false")) == nil {
		t.Fatal("want a failure")
	}
	marks, _ := filepath.Glob(filepath.Join(p.folder, ledMark+"*"))
	if slices.Sort(p.served); !slices.Equal(p.served, []string{"learner", "ranks"}) || !slices.Equal(p.led, []string{"told", "other"}) ||
		!slices.Equal(marks, []string{filepath.Join(p.folder, ledMark+"other")}) {
		t.Errorf("it has served %v and led %v, and keeps the marks of %v", p.served, p.led, marks)
	}
	if p.begin(); p.served != nil || p.led != nil {
		t.Errorf("the next start has served %v and led %v", p.served, p.led)
	}
}

func TestAHaltIsOneCause(t *testing.T) {
	halt := errors.New(`job "j" halted: worker w: rank 1, step 3: the loss is NaN; after fixing the cause, the same command resumes it`)
	for exception, lines := range map[string]int{
		"tributary.errors.Halted: the job halted: worker w: rank 1, step 3: the loss is NaN": 1,
		"tributary.errors.Invalid: rank 1, step 3: the loss is NaN; with on_bad: null":       1,
		"tributary.errors.Invalid: another mistake":                                          2,
		"KeyError: step": 2,
	} {
		if err := joinCauses(raised(exception), halt); !errors.Is(err, halt) || strings.Count(err.Error(), "\n")+1 != lines {
			t.Errorf("%s: got %q", exception, err)
		}
	}
	if err := joinCauses(nil, nil); err != nil {
		t.Errorf("got %v", err)
	}
}
