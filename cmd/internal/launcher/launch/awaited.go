package launch

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/internal/base/wake"
	"tributary/internal/core/watch"
	"tributary/job"
)

// watchAwaited checks each job with on_loss: wait when the scripts have joined it, and again while a process is missing.
func (w *watcher) watchAwaited(ctx context.Context) {
	checked := 0
	for admin.Sleep(ctx, wake.Align(askEvery)) {
		w.warnOfUnstoredName()
		names := w.waitingJobs()
		isDue := len(names) > checked || len(names) > 0 && w.lacksProcess()
		if isDue && w.checkAwaited(ctx, names) == nil {
			checked = len(names)
		}
	}
}

// checkAwaitedAtEnd is the last check, for a job that other launchers train too. Scripts that have failed before they
// joined it may still be awaited from an earlier launch.
func (w *watcher) checkAwaitedAtEnd(ctx context.Context) {
	othersTrain := w.l.cmd.joins() || w.l.cmd.list != nil // Otherwise the jobs are stopped next.
	if !othersTrain || !w.any(func(s processState) bool { return s.failure != nil }) {
		return
	}
	if err := w.checkAwaited(ctx, append(w.waitingJobs(), w.l.cmd.Job)); err != nil {
		w.warnOfUnchecked(err)
	}
}

// warnOfUnchecked warns that jobs with on_loss: wait may wait for a failed process, because err prevented their check.
func (w *watcher) warnOfUnchecked(err error) {
	for _, name := range slices.Sorted(slices.Values(w.waitingJobs())) {
		w.l.out.say("warning: job %q has on_loss: wait and may wait for a process that has failed here, but its state cannot be read: %v; "+
			"when the cluster answers, repeat this command to bring that process back", name, err)
	}
}

// waitingJobs returns the names of the jobs with on_loss: wait that the scripts have joined.
func (w *watcher) waitingJobs() []string {
	all := map[string]string{}
	for _, p := range w.processes {
		maps.Copy(all, p.snapshot().workers)
	}
	return slices.Collect(maps.Keys(all))
}

// checkAwaited ends the run if one of the named jobs keeps a rank for a process of this launcher that will not come. It
// returns an error if it could not read the jobs.
func (w *watcher) checkAwaited(ctx context.Context, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var states []processState
	for _, p := range w.processes {
		states = append(states, p.snapshot())
	}
	jobs, err := w.l.jobs(ctx, names...)
	for _, j := range jobs {
		if !slices.Contains(names, j.rec.Name) || j.rec.Spec.OnLoss != job.Wait || j.state.Finished || j.state.Halted {
			continue
		}
		for rank, holder := range j.state.Ranks {
			if why := w.whyAbsent(ctx, j, holder.Worker, states); why != nil {
				w.endRun(j.rec.Name, fmt.Errorf("job %q has on_loss: wait, and keeps rank %d for %w", j.rec.Name, rank, why))
				return nil
			}
		}
	}
	return err
}

// lacksProcess reports whether a process has ended for good while another still trains.
func (w *watcher) lacksProcess() bool {
	return w.any(func(s processState) bool { return s.ended }) &&
		w.any(func(s processState) bool { return !s.ended && !s.outlivesJobs() })
}

func (w *watcher) any(holds func(processState) bool) bool {
	return slices.ContainsFunc(w.processes, func(p *process) bool { return holds(p.snapshot()) })
}

// whyAbsent returns an error that names the process of a worker if the job would wait for it for ever, and else nil.
func (w *watcher) whyAbsent(ctx context.Context, j storedJob, worker string, states []processState) error {
	indexes := ownersOf(worker, w.name.text, j.rec.Name, states)
	if len(indexes) == 0 {
		return nil
	}
	if index := indexes[0]; index >= len(states) {
		return fmt.Errorf("process %d, which -n %d does not start: resume the job with its earlier -n", index, len(states))
	}
	if j.state.Stopped || slices.ContainsFunc(indexes, func(i int) bool { return !states[i].ended }) {
		return nil
	}
	for _, i := range indexes {
		if failure := states[i].failure; failure != nil {
			return fmt.Errorf("process %d, which has failed for good: %w", i, failure)
		}
	}
	// Scripts may all leave their loops at one step, and take different times to exit.
	if status, err := w.l.cluster.servers.Status(ctx, j.rec); err == nil && waitsOnlyForLost(&status) {
		return fmt.Errorf("process %d, which has exited before the job's end: to end the job early, call opt.stop()", indexes[0])
	}
	return nil
}

// ownersOf returns the indexes of the launcher's processes that train a job as the given worker. launcher is the
// launcher's lasting name. An index may belong to an earlier launch with more processes.
func ownersOf(worker, launcher, job string, states []processState) (indexes []int) {
	if rest, ok := strings.CutPrefix(worker, launcher+"-"); ok {
		number, _, _ := strings.Cut(rest, "-")
		if index, err := strconv.ParseUint(number, 10, 16); err == nil {
			return []int{int(index)}
		}
	}
	for i, s := range states {
		if worker == launcher || worker != "" && worker == s.workers[job] {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// waitsOnlyForLost reports whether the live workers of a running job have done their part of its oldest open step.
func waitsOnlyForLost(s *watch.Status) bool {
	if s.State != watch.Running || len(s.Shards) == 0 || s.Live() == 0 {
		return false
	}
	missing := slices.MinFunc(s.Shards, func(a, b watch.Shard) int { return cmp.Compare(a.Lo, b.Lo) }).Missing
	isAwaited := func(w watch.Worker) bool {
		return w.Alive && slices.ContainsFunc(w.Ranks, func(rank int) bool { return slices.Contains(missing, rank) })
	}
	return len(missing) > 0 && !slices.ContainsFunc(s.Workers, isAwaited)
}
