package localrun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/internal/server/cluster"
	"tributary/internal/server/metrics"
	"tributary/internal/server/restore"
	"tributary/job"
	"tributary/job/plan"
)

// SavedJob is a job of a run that has ended. It is restored into a store in memory, and servers that never run read its
// files. So it writes nothing to the folder, and does not keep a launcher from resuming the job.
type SavedJob struct {
	Record *job.Record

	run      *Run
	plan     *plan.Pipeline
	store    authority.Authority
	servers  map[string]*cluster.Node
	remote   admin.Requester // reaches running servers, in place of servers
	state    *ledger.State
	inBackup bool // The checkpoint is in the file at [export.LocalBackupPath], and there are no servers.
}

func (r *Run) newSavedJob() *SavedJob {
	return &SavedJob{run: r, store: authority.NewMemory(time.Now), servers: map[string]*cluster.Node{}}
}

// Open reads the named job from the folders of the run's servers, or from its local backup if they lack parts.
func (r *Run) Open(ctx context.Context, name string) (*SavedJob, error) {
	j := r.newSavedJob()
	err := j.restore(ctx, name)
	if err == nil && j.state.SavedSteps() >= r.recordedSteps(j.Record) {
		return j, nil
	}
	if err == nil {
		return cmp.Or(r.openLocalBackup(name, j.state.SavedSteps()), j), nil
	}
	if errors.Is(err, restore.ErrIncomplete) {
		if backup := r.openLocalBackup(name, 0); backup != nil {
			return backup, nil
		}
		return nil, fmt.Errorf("%s has no complete checkpoint and no local backup of job %q: if the run had several machines, try one of the first eight, or copy their folders cluster/ps-N into it", r.Dir, name)
	}
	return nil, fmt.Errorf("%s: %w", r.Dir, err)
}

func (j *SavedJob) restore(ctx context.Context, name string) error {
	// No process uses this store's fencing tokens, so they may lie far ahead of any clock that the run had.
	if err := admin.RaiseTokens(ctx, j.store, 1<<52); err != nil {
		return err
	}
	var names []string
	for _, dir := range j.run.serverFolders() {
		if err := j.addServer(ctx, dir); err != nil {
			return err
		}
		names = append(names, filepath.Base(dir))
	}
	all, err := admin.PlanRestore(ctx, j.ask, j.store, names, name)
	if err == nil && len(all) == 0 { // The error lists the other jobs.
		all, err = admin.PlanRestore(ctx, j.ask, j.store, names)
	}
	if err != nil {
		return err
	}
	found, err := choose(all, name)
	if err != nil {
		return err
	}
	if led := found.Decided; !led.Finished && !led.Stopped {
		led.Stopped = true
		led.StopAt = led.Base.Step
		led.Reason = fmt.Sprintf("the run was killed at step %d or later", found.Reached)
	}
	j.Record = found.Job
	j.state = found.Decided.Sum()
	if j.plan, err = plan.Compile(found.Job); err != nil {
		return err
	}
	return found.Do(ctx, j.store)
}

// choose returns the named job.
func choose(all []admin.Restoration, name string) (*admin.Restoration, error) {
	var names []string
	for i, found := range all {
		if found.Job.Name == name {
			return &all[i], found.Err
		}
		names = append(names, found.Job.Name)
	}
	if len(all) == 0 {
		return nil, errors.New("the run ended before its script created a job")
	}
	return nil, fmt.Errorf("the run has no job %q, but %s", name, watch.List(names))
}

func (j *SavedJob) addServer(ctx context.Context, dir string) error {
	name := filepath.Base(dir)
	server, err := cluster.NewNode(cluster.Options{Name: name, Dir: dir, Auth: j.store, OneMachine: true})
	if err != nil {
		return err
	}
	j.servers[name] = server
	_, err = j.store.CAS(ctx, authority.Op{Key: admin.NodePrefix + name, Value: []byte("{}")})
	return err
}

func (j *SavedJob) ask(ctx context.Context, server, what string, req []byte, out any) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if j.remote != nil {
		return j.remote(ctx, server, what, req, out)
	}
	return j.servers[server].Answer(what, req, out)
}

// Checkpoint opens the job's latest checkpoint. The caller must close it.
func (j *SavedJob) Checkpoint(ctx context.Context, progress func(string)) (*admin.Checkpoint, error) {
	if j.inBackup {
		return j.run.unpackLocalBackup(ctx, j.Record.Name, progress)
	}
	if j.state.Newest().Step == 0 {
		return nil, fmt.Errorf("the run in %s ended before the first checkpoint of job %q: its command starts it again", j.run.Dir, j.Record.Name)
	}
	files := &admin.Checkpoint{Ask: j.ask, Record: j.Record, Plan: j.plan, Progress: progress}
	return files, files.Open(ctx, j.store)
}

// Step returns the step of the job's checkpoint, as users count it.
func (j *SavedJob) Step() uint64 { return j.plan.Progress(j.state.SavedSteps()) }

// Status describes the job at its latest checkpoint.
func (j *SavedJob) Status() watch.Status {
	step := j.Step()
	s := watch.Status{
		Job: j.Record.Name, State: watch.Stopped, Reason: j.state.Reason, Step: step, Steps: j.Record.Spec.StepCount(),
		Cut: j.state.Newest(), Checkpoint: step, Rollbacks: j.state.Rollbacks, Skipped: j.state.Skipped,
		Numerics: j.state.Numerics, NumericsFrom: j.plan.Progress(j.state.NumericsFrom),
		Workers: []watch.Worker{}, Shards: []watch.Shard{}, Nodes: []watch.Node{},
	}
	s.Dir = j.latestMetrics()
	if losses, _, err := rundir.ReadMetrics(filepath.Join(s.Dir, rundir.MetricsFile), ""); err == nil {
		s.Loss = latest(losses, step)
	}
	switch {
	case j.state.Finished:
		s.State = watch.Finished
	case j.halted(s.Dir):
		s.State = watch.Halted
	}
	return s
}

// latestMetrics returns the job's folder whose metrics reach furthest.
func (j *SavedJob) latestMetrics() (dir string) {
	var step uint64
	for _, server := range j.run.serverFolders() {
		folder := filepath.Join(server, j.Record.Name)
		if last := metrics.LastStep(folder); dir == "" || last > step {
			dir, step = folder, last
		}
	}
	return dir
}

// halted reports whether the decisions in dir end with a halt, which a restored job shows only as a stop.
func (j *SavedJob) halted(dir string) bool {
	decided, err := metrics.ReadRecord(dir, ledger.State{Keep: j.plan.Checkpoints})
	return err == nil && decided != nil && decided.Sum().Halted
}

// latest returns the value at the highest step up to limit, or 0 if there is none.
func latest(values map[uint64]float64, limit uint64) float64 {
	var highest uint64
	for step := range values {
		if step <= limit {
			highest = max(highest, step)
		}
	}
	return values[highest]
}
