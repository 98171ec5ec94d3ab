package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/frontend/follow"
	"tributary/internal/base/wake"
	"tributary/internal/core/watch"
)

const (
	maxTimeouts = 3 // The run ends when one step of one rank has timed out so often.
	watchEvery  = time.Second
	askEvery    = 5 * time.Second // between two requests for the timeouts on other machines
)

// watcher keeps a run from stalling silently for ever. It says what the run lacks or waits for, and ends a run that
// cannot advance.
type watcher struct {
	l         *launcher
	folder    string
	brokers   func() string // returns their addresses
	began     time.Time
	processes []*process
	name      lastingName
	shares    *shares

	warnsOfName sync.Once

	// Only the goroutine of run uses these fields.
	absent, lingering, cutOff lasting

	mu       sync.Mutex
	timeouts map[stepTimeout]int // of this machine's processes; guarded by mu
	verdict  error               // why the watcher has ended the run; guarded by mu
	stuckJob string              // the job whose step has ended the run; guarded by mu
}

func (l *launcher) newWatcher() (*watcher, error) {
	folder, err := os.MkdirTemp("", "tributary-run-")
	if err != nil {
		return nil, err
	}
	w := &watcher{l: l, folder: folder, began: time.Now(), timeouts: map[stepTimeout]int{}}
	first, place := strings.Join(l.cluster.servers.brokers(), ", "), l.cmd.place
	w.brokers = func() string { return cmp.Or(place.CurrentBrokers(place.NATS), first) }
	python := len(l.cmd.Script) == 0 || filepath.Ext(l.cmd.Script[0]) == ".py"
	if !python && l.cmd.StepTimeout != nil {
		l.out.say("--step-timeout kills only Python scripts; a Go program that %s runs loses its ranks, and gets an error from its next call", l.cmd.Script[0])
	}
	w.name = l.cmd.takeName()
	for i := range l.cmd.Nproc {
		w.processes = append(w.processes, &process{index: i, folder: folder, python: python, name: w.name.text, onEntry: l.noteEntry})
	}
	w.shares = l.newShares(folder, w.processes, python)
	return w, nil
}

// lasting is the time for which a condition has held. It grows with each look, so it pauses while the machine is
// suspended.
type lasting time.Duration

// look notes whether the condition holds. It reports whether to tell the user: after first, and then once a minute.
func (d *lasting) look(holds bool, first time.Duration) bool {
	if !holds {
		*d = 0
		return false
	}
	*d += lasting(watchEvery)
	return time.Duration(*d) >= first && (time.Duration(*d)-first)%time.Minute == 0
}

// run watches until ctx ends.
func (w *watcher) run(ctx context.Context) {
	go func() {
		for admin.Sleep(ctx, wake.Align(askEvery)) {
			if w.l.watchesAll() {
				w.countAllTimeouts(ctx)
			}
		}
	}()
	go w.watchAwaited(ctx)
	for admin.Sleep(ctx, wake.Align(watchEvery)) {
		w.remindOfProcesses()
		w.shares.look()
		w.checkBroker(w.l.cluster.servers.isConnected())
	}
}

// remindOfProcesses names the processes that stay away, and those that still run after their jobs.
func (w *watcher) remindOfProcesses() {
	var absent, lingering []string
	training := 0
	for _, p := range w.processes {
		switch s := p.snapshot(); {
		case s.failure != nil && !w.l.cmd.retriesAfter(s.failure):
			absent = append(absent, strconv.Itoa(p.index))
		case s.outlivesJobs():
			lingering = append(lingering, strconv.Itoa(p.index))
		case !s.ended:
			training++
		}
	}
	if w.absent.look(len(absent) > 0 && training > 0, time.Minute) {
		w.l.out.say("%d of %d processes train, without the failed %s; to use all again, stop the run and repeat its command",
			training, len(w.processes), processNames(absent))
	}
	if w.lingering.look(len(lingering) > 0 && training == 0, 5*time.Second) {
		w.l.out.say("the job has ended; waiting for %s to exit, without a time limit", processNames(lingering))
	}
}

func processNames(indexes []string) string {
	if len(indexes) == 1 {
		return "process " + indexes[0]
	}
	return "processes " + strings.Join(indexes, ", ")
}

// timedJobs returns timeouts.step for each running job of the scripts, which is 0 for a job without it. Until a
// script has joined a job, and for programs in other languages, the launcher's flags give the job and its timeout.
func (w *watcher) timedJobs() map[string]time.Duration {
	jobs, ended := map[string]time.Duration{}, map[string]bool{}
	for _, p := range w.processes {
		for name, e := range p.snapshot().jobs {
			jobs[name] = e.Timeout
			ended[name] = ended[name] || e.Event == attach.Ended
		}
	}
	if c := w.l.cmd; len(jobs) == 0 && c.StepTimeout != nil {
		jobs[c.Job] = *c.StepTimeout
	}
	for name := range jobs {
		if ended[name] {
			delete(jobs, name)
		}
	}
	return jobs
}

// checkBroker says that no broker answers, and ends the run when that has lasted for a job's timeouts.step.
func (w *watcher) checkBroker(connected bool) {
	jobs := w.timedJobs()
	if w.cutOff.look(!connected && len(jobs) > 0, 5*time.Second) {
		w.l.out.say("no broker answers at %s: check that machine and its network; if it has failed, "+
			"repeat its command there, and the job resumes from its latest checkpoint", w.brokers())
	}
	for name, limit := range jobs {
		if limit > 0 && time.Duration(w.cutOff) > limit {
			w.endRun("", fmt.Errorf("no broker has answered at %s for %v, which is timeouts.step of job %q: "+
				"repeat this command when that machine is back", w.brokers(), limit, name))
		}
	}
}

// endsRun takes note of the error with which a process has failed, and reports whether the whole run ends.
func (w *watcher) endsRun(ctx context.Context, failure error) bool {
	if t := (stepTimeout{}); errors.As(failure, &t) {
		w.mu.Lock()
		w.timeouts[t]++
		count := w.timeouts[t]
		w.mu.Unlock()
		w.judge(t, count)
		w.countAllTimeouts(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.verdict != nil
}

// countAllTimeouts asks the coordinators for the timeouts during this run, because a rank that hangs moves from machine
// to machine. Each launcher asks after a timeout of its own, and one asks regularly: a worker's credentials do not allow
// the request, so such a launcher counts only its own timeouts.
func (w *watcher) countAllTimeouts(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	cluster := w.l.cluster
	for name, limit := range w.timedJobs() {
		if limit == 0 || cluster.auth == nil {
			continue
		}
		var status watch.Status
		if rec, err := admin.Job(ctx, cluster.auth, name); err == nil {
			status, _ = cluster.servers.Status(ctx, rec) // The watcher asks again later.
		}
		counts := map[stepTimeout]int{}
		for _, seen := range status.StepTimeouts {
			if seen.Ago < time.Since(w.began).Seconds() {
				t := stepTimeout{Job: name, Timeout: limit, Step: seen.Step, Rank: seen.Rank}
				counts[t]++
				w.judge(t, counts[t])
			}
		}
	}
}

// judge ends the run if a step has timed out too often. Ranks count separately, because one pause of a file system
// makes all processes time out in the same step.
func (w *watcher) judge(t stepTimeout, count int) {
	if count >= maxTimeouts {
		w.endRun(t.Job, fmt.Errorf("job %q: rank %d timed out %d times in step %d: see the stacks of its processes; "+
			"if that step needs more than %v, as a validation may, raise --step-timeout", t.Job, t.Rank, count, t.Step, t.Timeout))
	}
}

// endRun ends all scripts, and keeps the first reason.
func (w *watcher) endRun(stuckJob string, why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.verdict == nil {
		w.verdict = hopeless{why}
		w.stuckJob = stuckJob
		w.l.parts.Dismiss()
	}
}

// hopeless marks the error of a run that the watcher has ended. Starting the scripts again would not help.
type hopeless struct{ error }

func (h hopeless) Unwrap() error { return h.error }

// close is called when all scripts have ended. It returns the reason if the watcher has ended them.
func (w *watcher) close(ctx context.Context) error {
	_ = os.RemoveAll(w.folder)
	w.countAllTimeouts(ctx) // Another launcher may have stopped the job for that reason.
	w.checkAwaitedAtEnd(ctx)
	w.warnOfUnstoredName()
	w.name.release(len(w.waitingJobs()) > 0)
	w.mu.Lock()
	verdict, stuckJob := w.verdict, w.stuckJob
	w.mu.Unlock()
	cluster := w.l.cluster
	if stuckJob == "" || cluster.auth == nil {
		return verdict
	}
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	rec, err := admin.Job(ctx, cluster.auth, stuckJob)
	if err == nil {
		_, err = w.l.endJob(ctx, rec)
	}
	return errors.Join(verdict, err)
}
