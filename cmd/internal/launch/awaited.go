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
	"tributary/job"
	"tributary/watch"
)

// checkAwaited ends the run if a job with on_loss: wait keeps a rank for a process of this launcher that will not come.
// It returns an error if it could not read the jobs.
func (w *watcher) checkAwaited(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var states []processState
	var joined []string
	for _, p := range w.processes {
		s := p.snapshot()
		states = append(states, s)
		joined = slices.AppendSeq(joined, maps.Keys(s.jobs))
	}
	jobs, err := w.l.jobs(ctx, joined...)
	for _, j := range jobs {
		if j.rec.Spec.OnLoss != job.Wait || j.state.Finished || j.state.Halted {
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

// hasUsedName reports whether a script has joined a job that waits for lost workers.
func (w *watcher) hasUsedName() bool {
	return w.any(func(s processState) bool { return len(s.workers) > 0 })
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
	if status, err := admin.StatusOf(ctx, w.l.cluster.link.NATS(), j.rec); err == nil && waitsOnlyForLost(&status) {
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
