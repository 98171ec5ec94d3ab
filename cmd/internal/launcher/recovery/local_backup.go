package recovery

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
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/private"
	"tributary/internal/server/metrics"
	"tributary/measure"
)

const (
	backupEvery = time.Hour
	backupRetry = time.Minute // after the servers have failed to deliver a checkpoint
)

// LocalBackups keeps a backup of each job on a machine with a local folder. The servers have each part at most three
// times, so a batch of lost disks can leave them without any checkpoint.
type LocalBackups struct {
	m Machine

	mu   sync.Mutex // is held while a file is written or unpacked
	jobs map[string]*localFile
}

// localFile is what [LocalBackups] knows about the file of one job.
type localFile struct {
	machines.LocalBackup           // zero unless the file belongs to the job's history
	journal              int64     // the size of the server's decisions when the file was last compared with them
	pausedUntil          time.Time // No file is written in the background before then.
}

// NewLocalBackups tells the other launchers which local backups the folder has.
func NewLocalBackups(m Machine) *LocalBackups {
	k := &LocalBackups{m: m, jobs: map[string]*localFile{}}
	for _, name := range m.Folder.Jobs() {
		k.announce(name, k.m.describeLocalBackup(name))
	}
	return k
}

func (k *LocalBackups) path(name string) string { return export.LocalBackupPath(k.m.Folder.Dir, name) }

func (k *LocalBackups) file(name string) *localFile {
	if k.jobs[name] == nil {
		k.jobs[name] = &localFile{}
	}
	return k.jobs[name]
}

// describeLocalBackup reads the start of a job's file. It returns the zero value for a file of another submission.
func (m Machine) describeLocalBackup(name string) machines.LocalBackup {
	b, f, err := export.OpenLocalBackup(m.Folder.Dir, name, func(string) {})
	if err != nil {
		return machines.LocalBackup{}
	}
	defer f.Close() // only read
	if !export.HasJob(m.Folder.Job(name), b.Record) {
		return machines.LocalBackup{}
	}
	return describeBackup(b, m.Name())
}

// describeBackup describes a backup that is on the given host.
func describeBackup(b *export.BackupReader, host string) machines.LocalBackup {
	return machines.LocalBackup{Job: b.Record.Name, Host: host, Submission: b.Record.SubmissionID(), Checkpoint: b.Checkpoint, Step: b.Step(),
		SavedAt: b.State.SavedAt, Parts: b.State.Parts(b.Checkpoint, b.Plan.Shards), Uneven: b.State.Unevenness(b.Checkpoint)}
}

// announce records a job's local backup, or with the zero value that there is none, and tells the other launchers.
func (k *LocalBackups) announce(name string, b machines.LocalBackup) {
	k.file(name).LocalBackup = b
	k.m.announceBackup(name, b)
}

func (m Machine) announceBackup(name string, b machines.LocalBackup) {
	m.Peers.Tell(machines.ShelfChanged(func(s *machines.Shelf) {
		s.Backups = slices.DeleteFunc(slices.Clone(s.Backups), func(old machines.LocalBackup) bool { return old.Job == name })
		if b.Job != "" {
			s.Backups = append(s.Backups, b)
		}
	}))
}

// UnpackOnRequest gives the server the parts of a local backup whenever a [Restorer] wants them, until ctx ends.
func (k *LocalBackups) UnpackOnRequest(ctx context.Context) {
	machines.Await(ctx, k.m.Peers, func(s machines.Status) bool {
		for _, b := range s.View[k.m.Place].Backups {
			if s.View.Any(func(s machines.State) bool { return s.Wants == b }) && !b.Unpacked {
				k.unpack(ctx, b)
			}
		}
		return false
	})
}

func (k *LocalBackups) unpack(ctx context.Context, b machines.LocalBackup) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.unpackFile(ctx, b.Job); err != nil {
		k.m.Say("warning: %s cannot be unpacked: %v", k.path(b.Job), err)
		k.announce(b.Job, machines.LocalBackup{})
		return
	}
	b.Unpacked = true
	k.announce(b.Job, b)
}

func (k *LocalBackups) unpackFile(ctx context.Context, name string) error {
	progress := follow.NewPatience(ctx, follow.NoTimeout, func(text string) { k.m.Say("%s", text) })
	defer progress.End()
	b, f, err := export.OpenLocalBackup(k.m.Folder.Dir, name, progress.Advance)
	if err != nil {
		return err
	}
	defer f.Close() // only read
	defer context.AfterFunc(ctx, func() { f.Close() })()
	dir := filepath.Join(k.m.Folder.Launcher(), unpackedDir)
	if err := unpackInto(dir, b); err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	return k.m.Folder.TakeUnpacked(name, dir)
}

// due returns the jobs whose local backups are due.
func (k *LocalBackups) due(ctx context.Context, c Cluster) (names []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range k.m.Folder.Jobs() {
		k.disownIfAbandoned(ctx, c, name)
		switch {
		case !k.isKeeper() || !k.isDue(name):
		case k.m.Folder.IsShared(k.m.view()):
			k.file(name).pausedUntil = time.Now().Add(backupEvery)
		default:
			names = append(names, name)
		}
	}
	return names
}

// keep writes the local backups of the named jobs. A failure only causes a warning.
func (k *LocalBackups) keep(ctx context.Context, c Cluster, names []string, progress func(string)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range names {
		k.disownIfAbandoned(ctx, c, name)
		err := k.write(ctx, c, name, progress)
		if err == nil || ctx.Err() != nil {
			continue
		}
		k.m.Say("warning: this machine keeps no new local backup of job %q: %v", name, err)
		pause := backupRetry
		if errors.As(err, new(syscall.Errno)) {
			pause = backupEvery
		}
		k.file(name).pausedUntil = time.Now().Add(pause)
	}
}

// disownIfAbandoned makes a job's file count no longer, and due, if the job has gone back behind it.
func (k *LocalBackups) disownIfAbandoned(ctx context.Context, c Cluster, name string) {
	f := k.file(name)
	info, err := os.Stat(filepath.Join(k.m.Folder.Job(name), metrics.DecisionsFile))
	if f.Job == "" || err != nil || info.Size() == f.journal {
		return
	}
	j, err := c.job(ctx, name)
	if err != nil {
		return
	}
	f.journal = info.Size()
	if j != nil && (j.Record.SubmissionID() != f.Submission || j.State.Abandoned(f.Checkpoint)) {
		f.pausedUntil = time.Time{}
		k.announce(name, machines.LocalBackup{})
	}
}

// isDue reports whether a job has a checkpoint, and no local backup of the last hour.
func (k *LocalBackups) isDue(name string) bool {
	f := k.file(name)
	if f.pausedUntil.After(time.Now()) {
		return false
	}
	if info, err := os.Stat(k.path(name)); err == nil && f.Job != "" && info.ModTime().Add(backupEvery).After(time.Now()) {
		return false
	}
	return metrics.ReadProgress(k.m.Folder.Job(name)).Step > 0
}

// write replaces the job's local backup with one of its latest checkpoint.
func (k *LocalBackups) write(ctx context.Context, c Cluster, name string, progress func(string)) error {
	j, err := c.job(ctx, name)
	if j == nil || j.Step() == 0 {
		return err
	}
	private := j.Record.Spec.IsPrivate() && !j.State.Finished // Going back to it would forget spent budget.
	if f := k.file(name); private || f.Checkpoint == j.State.Newest() && rundir.Exists(k.path(name)) {
		f.pausedUntil = time.Now().Add(backupRetry)
		return nil
	}
	stored, err := c.Store.Get(ctx, admin.JobKey(name))
	if err != nil {
		return err
	}
	files := &admin.Checkpoint{Ask: c.Servers.Ask, Received: c.Servers.Received, Record: j.Record, Plan: j.Plan,
		Wait: 30 * time.Second, Progress: progress, LocalDir: k.m.Folder.Job(name)}
	if err := files.Open(ctx, c.Store); err != nil {
		return err
	}
	defer files.Close()
	path := k.path(name)
	var size int64
	for _, f := range files.Files {
		size += f.Size
	}
	if err := makeRoom(filepath.Dir(path), size); err != nil {
		return err
	}
	if err := checkpoint.WriteFileFrom(path, func(w io.Writer) error { return export.Backup(ctx, files, stored.Value, w) }); err != nil {
		return err
	}
	k.announce(name, k.m.describeLocalBackup(name))
	return nil
}

// makeRoom creates the folder, and returns an error unless its disk has room for a file of that size, and then still for
// the server's next checkpoint. A write that fills the disk would make the broker and the server fail too.
func makeRoom(dir string, size int64) error {
	if err := private.MakeDir(dir); err != nil {
		return err
	}
	needed := 2 * size
	if free, known := freeBytes(dir); known && free < uint64(needed) {
		return fmt.Errorf("%s needs %s free: %w", dir, measure.FormatBytes(needed), syscall.ENOSPC)
	}
	return nil
}
