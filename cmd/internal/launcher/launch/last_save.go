package launch

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/training"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/base/shell"
)

// lastSaveVariable names the finished job that a script has to lead, in order to repeat its last save.
const lastSaveVariable = "TRIBUTARY_RUN_LAST_SAVE"

// unsaved is the error of a run whose job has finished without its last save.
type unsaved struct{ error }

func (l *launcher) unsavedError(job string) error {
	const cause = "job %q has finished, but its leader was lost before the script's end, so the model may not be saved; "
	if l.cmd.joins() {
		return unsaved{fmt.Errorf(cause+"on the machine that has the run, or with an operator's access to the cluster, export it with: tributary model %s", job, job)}
	}
	return unsaved{fmt.Errorf(cause+"export the last weights with: tributary model %s", job, shell.Quote(l.cmd.Dir+"/"+job))}
}

// wasKilled reports whether a signal or a timeout has ended a process, or the script that it wraps.
func wasKilled(err error) bool {
	if crash := new(scriptError); errors.As(err, &crash) { // The script may have printed a traceback long before.
		err = crash.exit
	}
	ofShell := []int{128 + int(syscall.SIGKILL), 128 + int(syscall.SIGTERM)}
	exit := new(exec.ExitError)
	return wasCutShort(err) || errors.As(err, &exit) && slices.Contains(ofShell, exit.ExitCode())
}

// finishSaves is called when the scripts have ended. It waits for the last saves of their jobs, and repeats those that
// fall to this launcher. run starts a process with further variables, and its end replaces the one in ends.
func (l *launcher) finishSaves(ctx context.Context, processes []*process, ends []scriptEnd, run func(*process, ...string) error) error {
	defer l.saves.noteEnd(false)
	healthy := slices.IndexFunc(ends, func(e scriptEnd) bool { return e.err == nil })
	if ctx.Err() != nil || healthy < 0 && !l.trainingIsOver(ctx) {
		return nil
	}
	if healthy < 0 {
		healthy = slices.IndexFunc(ends, func(e scriptEnd) bool { return wasKilled(e.err) })
	}
	l.saves.noteEnd(healthy >= 0 && l.cmd.maxRestarts() > 0)
	return l.awaitSaves(ctx, func(job string) {
		i := slices.Index(processes, l.saves.ownPart(job).leader)
		if i < 0 || !wasKilled(ends[i].err) {
			i = healthy
		}
		l.out.say("job %q has finished, but its leader was lost; process %d runs once more to repeat the last evaluation and save", job, i)
		l.saves.noteRepeat(job)
		err := run(processes[i], lastSaveVariable+"="+job)
		l.saves.noteEnd(ctx.Err() == nil)
		ends[i] = scriptEnd{err: err, afterTraining: err != nil, led: processes[i].led}
	})
}

// awaitSaves waits until the last save of each finished job is done or lost, or ctx ends. It returns an error for each
// lost one. repeat may be nil if the launcher offers no repeat.
func (l *launcher) awaitSaves(ctx context.Context, repeat func(job string)) (err error) {
	for _, job := range l.saves.jobs() {
		if l.awaitSave(ctx, job, repeat) == saveLost {
			err = errors.Join(err, l.unsavedError(job))
		}
	}
	return err
}

// objectionTime is how long a launcher waits before it repeats the save of another, because a third may have begun.
const objectionTime = 2 * reportEvery

func (l *launcher) awaitSave(ctx context.Context, job string, repeat func(job string)) saveState {
	if l.cmd.list == nil && (l.cmd.joins() || l.cmd.Host != "") { // Listed launchers listen from their start.
		l.saves.awaitLeader(ctx, job)
	}
	lastWorker := l.lastWorker(ctx, job)
	line := machines.WaitingLine{Say: l.out.say}
	for notChosen := time.Now(); ; admin.Sleep(ctx, retryEvery) {
		state, repeater := judgeSave(l.saves.reports(job), lastWorker)
		switch {
		case state == saveSettled || state == saveLost || ctx.Err() != nil:
			return state
		case repeater.Launcher != l.saves.id:
			notChosen = time.Now()
			line.Show(fmt.Sprintf("the last save of job %q on another machine", job))
		case !l.cluster.servers.isConnected():
			return saveLost
		case repeater.hasLeader(lastWorker) || time.Since(notChosen) > objectionTime:
			repeat(job)
		}
	}
}

// lastWorker returns the worker that has the first rank of a finished job. It returns "" for other jobs, and if the
// reports can be judged without it.
func (l *launcher) lastWorker(ctx context.Context, name string) string {
	reports := l.saves.reports(name)
	mayHaveLed := func(r saveReport) bool { return r.Worker != "" && !r.Led }
	if !slices.ContainsFunc(reports, mayHaveLed) || slices.ContainsFunc(reports, func(r saveReport) bool { return r.Done }) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if state, err := l.stateOf(ctx, name); err == nil && state.Finished {
		return training.LeadingWorker(&state)
	}
	return ""
}

// awaitOwnSaves waits while a script of this launcher leads a finished job, until ctx ends.
func (l *launcher) awaitOwnSaves(ctx context.Context) {
	l.saves.catchUp()
	for _, job := range l.saves.jobs() {
		if !l.saves.ownPart(job).phase.leaderRuns() {
			continue
		}
		if lastWorker := l.lastWorker(ctx, job); ctx.Err() != nil || !l.saves.ownReport(job).hasLeader(lastWorker) {
			continue
		}
		l.out.say("job %q has finished; waiting for its leader to save and exit, after a signal as far as --notice %v allows", job, l.cmd.notice())
		for l.saves.ownPart(job).phase.leaderRuns() && admin.Sleep(ctx, retryEvery) {
		}
	}
}

// warnOfUnsaved says which last saves this launcher has cut short after a signal.
func (l *launcher) warnOfUnsaved() {
	for _, job := range l.saves.jobs() {
		if own := l.saves.ownReport(job); own.Led && !own.Done {
			l.out.say("warning: %v", l.unsavedError(job))
		}
	}
}
