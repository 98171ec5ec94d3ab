package launch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/node/metrics"
	"tributary/cmd/internal/export"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/machines"
	"tributary/comm"
	"tributary/internal/shell"
	"tributary/internal/wake"
	"tributary/job/plan"
	"tributary/measure"
)

const (
	wholeEvery = time.Hour
	wholeRetry = time.Minute // after the servers have failed to deliver a checkpoint
)

// wholeKeeper keeps a whole checkpoint of each job on a machine with a broker and a local folder. The servers have each
// part only twice, so two lost disks can leave them without any checkpoint.
type wholeKeeper struct {
	m *listed

	mu  sync.Mutex           // is held while the keeper works
	due map[string]time.Time // by job, when the next one may be written in the background
}

// newWholeKeeper tells the other launchers which whole checkpoints the folder has.
func newWholeKeeper(m *listed) *wholeKeeper {
	k := &wholeKeeper{m: m, due: map[string]time.Time{}}
	for _, name := range m.folder.Jobs() {
		if b, written := k.kept(name); b != nil {
			k.due[name] = written.Add(wholeEvery)
			k.announce(name, b.Step())
		}
	}
	return k
}

// kept describes the whole checkpoint of the job's current submission, or returns nil.
func (k *wholeKeeper) kept(name string) (_ *export.BackupReader, written time.Time) {
	b, f, err := export.OpenWhole(k.m.cmd.Dir, name, func(string) {})
	if err != nil {
		return nil, written
	}
	defer f.Close() // only read
	info, err := f.Stat()
	if err != nil || !export.HasJob(k.m.folder.Job(name), b.Record) {
		return nil, written
	}
	return b, info.ModTime()
}

func (k *wholeKeeper) announce(name string, step uint64) {
	k.m.peers.Update(func(s *machines.State) {
		others := slices.DeleteFunc(slices.Clone(s.Whole), func(w machines.Whole) bool { return w.Job == name })
		s.Whole = append(others, machines.Whole{Job: name, Path: export.WholePath(k.m.cmd.Dir, name), Step: step})
	})
}

// run keeps each job's first checkpoint, and then one every hour, while the machine works.
func (k *wholeKeeper) run(ctx context.Context) error {
	ctx, done := k.m.while(ctx, machines.Work)
	defer done()
	for admin.Sleep(ctx, wake.Align(2*time.Second)) {
		k.keep(ctx, time.Now(), func(string) {})
	}
	return nil
}

// keepLast keeps the checkpoints at which the jobs have ended.
func (k *wholeKeeper) keepLast(ctx context.Context) {
	progress := follow.NewPatience(ctx, follow.NoTimeout, func(text string) { k.m.out.say("keeping a whole checkpoint: %s", text) })
	defer progress.End()
	k.keep(ctx, time.Now().Add(2*wholeEvery), progress.Advance)
}

// keep writes the whole checkpoints that are due by the given time. A failure only causes a warning.
func (k *wholeKeeper) keep(ctx context.Context, by time.Time, progress func(string)) {
	m := k.m
	if !m.HasBroker() {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range m.folder.Jobs() {
		if k.due[name].After(by) || metrics.ReadProgress(m.folder.Job(name)).Step == 0 {
			continue
		}
		k.due[name] = time.Now().Add(wholeEvery)
		if m.folder.IsShared(m.peers.View()) {
			continue
		}
		err := k.write(ctx, name, progress)
		if err == nil || ctx.Err() != nil {
			continue
		}
		m.out.say("warning: this machine keeps no new whole checkpoint of job %q: %v", name, err)
		if !errors.As(err, new(syscall.Errno)) {
			k.due[name] = time.Now().Add(wholeRetry)
		}
	}
}

// write replaces the job's whole checkpoint with its latest one.
func (k *wholeKeeper) write(ctx context.Context, name string, progress func(string)) error {
	r := k.m.cluster
	jobs, err := k.m.jobs(ctx)
	j := findJob(jobs, name)
	if j == nil || j.step == 0 {
		return err
	}
	if b, _ := k.kept(name); b != nil && b.Checkpoint == j.state.Newest() {
		return nil
	}
	stored, err := r.auth.Get(ctx, admin.JobKey(name))
	if err != nil {
		return err
	}
	files, err := k.m.checkpointOf(j, 30*time.Second, progress)
	if err != nil || files.Plan.Privacy != nil && !j.state.Finished { // Going back to it would forget spent budget.
		return err
	}
	if err := files.Open(ctx, r.auth); err != nil {
		return err
	}
	defer files.Close()
	path := export.WholePath(k.m.cmd.Dir, name)
	if err := makeRoom(filepath.Dir(path), files.Files); err != nil {
		return err
	}
	if err := checkpoint.WriteFileFrom(path, func(w io.Writer) error { return export.Backup(ctx, files, stored.Value, w) }); err != nil {
		return err
	}
	k.announce(name, files.Step())
	return nil
}

// makeRoom creates the folder, and returns an error unless its disk has room for the files, and then still for the
// server's next checkpoint. A write that fills the disk would make the broker and the server fail too.
func makeRoom(dir string, files []admin.CheckpointFile) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var needed int64
	for _, f := range files {
		needed += 2 * f.Size
	}
	var disk syscall.Statfs_t
	known := syscall.Statfs(dir, &disk) == nil && disk.Blocks > 0
	if known && uint64(disk.Bavail)*uint64(disk.Bsize) < uint64(needed) {
		return fmt.Errorf("%s needs %s free: %w", dir, measure.FormatBytes(needed), syscall.ENOSPC)
	}
	return nil
}

// checkpointOf returns a reader of a job's latest checkpoint, which is not open yet.
func (m *listed) checkpointOf(j *storedJob, wait time.Duration, progress func(string)) (*admin.Checkpoint, error) {
	link := m.cluster.link
	p, err := plan.Compile(j.rec)
	return &admin.Checkpoint{Ask: admin.NATSRequester(link.NATS()), Record: j.rec, Plan: p, Wait: wait, Progress: progress,
		Received: func() uint64 { return comm.Received(link.Control) }}, err
}

// wholeAdvice returns the end of a line about missing parts of a job's checkpoint, or "" if no machine has a whole one.
func (m *listed) wholeAdvice(job string) string {
	w, host := m.peers.View().LatestWhole(job)
	if host == "" {
		return ""
	}
	return fmt.Sprintf("; if those files are lost, go back to the whole checkpoint of step %d on %s: "+
		"end all launchers, and repeat their command with --from %s", w.Step, host, shell.Quote(w.Path))
}
