package launch

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/core/watch"
)

type sharesRig struct {
	*shares
	out  *strings.Builder
	step uint64
}

func newSharesRig(t *testing.T, c *Cmd) *sharesRig {
	out := &strings.Builder{}
	l := &launcher{cmd: c, out: &console{stderr: out}}
	return &sharesRig{shares: l.newShares(t.TempDir(), []*process{{index: 0}, {index: 1}}, true), out: out}
}

func (r *sharesRig) report(index int, event attach.Event, ranks, share int) {
	r.step++
	r.processes[index].noteLoads([]attach.Entry{{Event: event, Job: "j", Step: r.step, Ranks: ranks, Share: share}})
}

// raise lets process 0 fail with an exception, and reports whether that is excused.
func (r *sharesRig) raise(exception string) bool {
	return r.excuses(0, r.classify(r.processes[0], &scriptError{errors.New("exit status 1"), exception}))
}

func TestOnlyAFailureWithFurtherRanksIsExcused(t *testing.T) {
	r := newSharesRig(t, &Cmd{})
	r.report(0, attach.Serves, 2, 2)
	if r.raise("KeyError: bug") {
		t.Error("a failure with the script's share is excused")
	}
	r.report(0, attach.Serves, 3, 2)
	for _, exception := range []string{"KeyError: bug", "tributary.errors.Invalid: no", "tributary.errors.Lost: gone"} {
		if r.raise(exception) {
			t.Errorf("%s is excused", exception)
		}
	}
	if r.folder.Limit("j") != 0 || r.out.Len() > 0 {
		t.Fatalf("got a limit, or %q", r.out)
	}
	if !r.raise("ValueError: twice") || r.folder.Limit("j") != 2 {
		t.Error("want an excuse and a limit")
	}
	if r.raise("ValueError: twice") {
		t.Error("a second failure in the same step is excused, so the restarts might never end")
	}
	if text := r.out.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "(ValueError: twice): it served 3 ranks instead of 2") {
		t.Errorf("got %q", text)
	}
}

func TestJoinedLauncherLearnsItsShare(t *testing.T) {
	c := &Cmd{}
	c.NATS = "nats://127.0.0.1:0"
	r := newSharesRig(t, c)
	r.report(0, attach.Serves, 2, 4)
	r.report(1, attach.Serves, 1, 4)
	r.report(0, attach.Serves, 3, 4)
	if !r.raise("ValueError") || r.folder.Limit("j") != 2 {
		t.Errorf("got the limit %d", r.folder.Limit("j"))
	}
}

func TestNoScriptDeclinesForEver(t *testing.T) {
	r := newSharesRig(t, &Cmd{})
	fails := func() bool {
		r.report(0, attach.Serves, 2, 1)
		return r.raise("ValueError")
	}
	fails()
	r.report(0, attach.Declines, 2, 1)
	looks := 0
	for ; r.folder.Limit("j") > 0 && looks < 1e4; looks++ {
		r.look()
	}
	if looks != int(declineLimit/watchEvery) || !strings.Contains(r.out.String(), "missing for 10m0s, so its ranks go to process 0") {
		t.Fatalf("after %d looks: %q", looks, r.out)
	}
	if r.look(); fails() {
		t.Error("the wait begins again although the process is still missing")
	}
	r.report(0, attach.Serves, 1, 1)
	r.report(1, attach.Serves, 1, 1)
	if r.look(); !fails() {
		t.Error("a later loss is not waited for")
	}
	r.processes[1].end(errors.New("no driver"))
	if r.noteEnd(); r.folder.Limit("j") > 0 || fails() {
		t.Error("scripts wait for a process that has ended")
	}
	if r.processes[1].revive(); !fails() {
		t.Error("scripts do not wait for a process that was revived")
	}
}

func TestLastingNames(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	first, second := takeGuestName("command"), takeGuestName("command")
	first.release(true)
	second.release(false)
	again := takeGuestName("command")
	again.release(false)
	if files, _ := os.ReadDir(os.TempDir()); first.text == second.text || again.text != first.text || len(files) != 1 {
		t.Errorf("got %q, %q and then %q, with the files %v", first.text, second.text, again.text, files)
	}
}

func TestUnstoredNameGetsOneWarning(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	t.Setenv("TMPDIR", missing)
	for _, name := range []lastingName{(&Cmd{Dir: missing}).takeName(), takeGuestName("command")} {
		out := &strings.Builder{}
		w := &watcher{l: &launcher{out: &console{stderr: out}}, name: name, processes: []*process{{}}}
		if w.warnOfUnstoredName(); out.Len() > 0 {
			t.Errorf("no job needs the name, but got %q", out)
		}
		w.processes[0].noteLoads([]attach.Entry{{Job: "j", Worker: name.text + "-0"}})
		w.warnOfUnstoredName()
		w.warnOfUnstoredName()
		if !validName.MatchString(name.text) || strings.Count(out.String(), missing) != 1 {
			t.Errorf("got the name %q, and %q", name.text, out)
		}
	}
}

func TestOwnersOf(t *testing.T) {
	states := []processState{{}, {workers: map[string]string{"j": "mine"}}}
	for worker, want := range map[string][]int{
		"run-a-1": {1}, "run-a-0-2": {0}, "run-a-7": {7}, "run-a": {0, 1}, "mine": {1}, "run-b-1": nil, "run-a-x": nil, "": nil,
	} {
		if got := ownersOf(worker, "run-a", "j", states); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", worker, got, want)
		}
	}
}

func TestWaitsOnlyForLost(t *testing.T) {
	for _, missing := range [][]int{nil, {0}, {0, 1}, {1}} {
		s := &watch.Status{State: watch.Running, Shards: []watch.Shard{{Missing: missing}},
			Workers: []watch.Worker{{Alive: true, Ranks: []int{0}}, {Ranks: []int{1}}}}
		if got := waitsOnlyForLost(s); got != slices.Equal(missing, []int{1}) {
			t.Errorf("without the ranks %v: got %v", missing, got)
		}
	}
}
