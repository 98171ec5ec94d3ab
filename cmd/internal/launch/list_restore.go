package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/restore"
	"tributary/cmd/internal/export"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/machines"
)

// openJobs restores the jobs that the store lacks, applies --from, and resumes all jobs.
func (m *listed) openJobs(ctx context.Context) error {
	m.peers.Update(func(s *machines.State) { s.Opens = true })
	err := m.restoreJobs(ctx)
	if m.peers.State().HasBackup { // The backup may replace a job that cannot be restored.
		jobs, _ := m.jobs(ctx) // The next use of the store reports the error.
		m.backup.optional = len(jobs) > 0
		if err = m.readBackup(ctx, m.placeBackup); err == nil {
			err = m.restoreJobs(ctx)
		}
	}
	if err != nil {
		return err
	}
	return m.resumeJobs(ctx)
}

// servers returns the names of the servers that are up.
func (m *listed) servers() (names []string) {
	for _, place := range m.peers.View().Where(machines.State.Stays) {
		names = append(names, machines.ServerName(place))
	}
	return names
}

// restoreJobs is `tributary restore` for all jobs.
func (m *listed) restoreJobs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, follow.Silence)
	defer cancel()
	all, err := m.planRestore(ctx)
	for _, r := range all {
		whole, _ := m.peers.View().LatestWhole(r.Job.Name)
		if r.Err == nil && r.Step == 0 && whole.Step > 0 {
			r.Err = fmt.Errorf("%w after step 0", restore.ErrIncomplete)
		}
		if errors.Is(r.Err, restore.ErrIncomplete) {
			r.Err = fmt.Errorf("%w%s", r.Err, m.wholeAdvice(r.Job.Name))
		}
		if r.Err == nil {
			r.Err = r.Do(ctx, m.cluster.auth)
		}
		if r.Err != nil {
			err = errors.Join(err, fmt.Errorf("job %q does not resume on these machines: %w", r.Job.Name, r.Err))
		}
	}
	return err
}

// planRestore asks the servers for the jobs that the store lacks. It asks again if a machine fails meanwhile.
func (m *listed) planRestore(ctx context.Context) ([]admin.Restoration, error) {
	for {
		servers := m.servers()
		attempt, done := m.until(ctx, func(machines.Status) error {
			if !slices.Equal(servers, m.servers()) {
				return errors.New("the machines have changed")
			}
			return nil
		})
		all, err := admin.PlanRestoreFrom(attempt, admin.NATSRequester(m.cluster.link.NATS()), m.cluster.auth, servers)
		again := err != nil && !admin.Sleep(attempt, 2*machines.Silence) && ctx.Err() == nil
		if done(); !again {
			return all, err
		}
	}
}

func findJob(jobs []storedJob, name string) *storedJob {
	if i := slices.IndexFunc(jobs, func(j storedJob) bool { return j.rec.Name == name }); i >= 0 {
		return &jobs[i]
	}
	return nil
}

// readableJob returns the job that a backup would replace, or nil. If the store's checkpoint would make the backup
// needless but has lost parts, the job first goes back to the latest checkpoint that the servers have.
func (m *listed) readableJob(ctx context.Context, b *export.BackupReader) (*storedJob, error) {
	name := b.Record.Name
	jobs, err := m.jobs(ctx)
	j := findJob(jobs, name)
	if j == nil || j.rec.SubmissionID() != b.Record.SubmissionID() || b.NewerThan(j.state.Progress()) {
		return j, err
	}
	if readable, err := m.canRead(ctx, j); readable || err != nil {
		return j, err
	}
	m.out.say("the checkpoint of job %q at step %d has lost parts", name, j.step)
	if err := withdraw(ctx, m.cluster.auth, name); err != nil {
		return nil, err
	}
	if err := m.restoreJobs(ctx); err != nil && !errors.Is(err, restore.ErrIncomplete) {
		return nil, err
	}
	jobs, err = m.jobs(ctx)
	return findJob(jobs, name), err
}

// canRead reports whether the job's latest checkpoint can be read. It says no only if all machines are present.
func (m *listed) canRead(ctx context.Context, j *storedJob) (bool, error) {
	files, err := m.checkpointOf(j, 2*time.Second, func(string) {})
	for line := (waitingLine{out: m.out}); err == nil; err = ctx.Err() {
		s := m.peers.Status()
		if files.Open(ctx, m.cluster.auth) == nil {
			files.Close()
			return true, nil
		}
		absent := s.View.Where(func(s machines.State) bool { return !s.Stays() })
		if absent == nil {
			return false, ctx.Err()
		}
		if s.Duty != machines.Work {
			return false, errLacksParts
		}
		line.show(fmt.Sprintf("%s, which may have parts of the checkpoint at step %d: start the same command there, "+
			"or replace or drop lost machines in the list", s.Hosts.Names(absent), j.step))
	}
	return false, err
}

// placeBackup replaces the job with the backup, in this machine's server, unless the servers can read a checkpoint of the
// same or a later step.
func (m *listed) placeBackup(ctx context.Context, b *export.BackupReader) error {
	name := b.Record.Name
	j, err := m.readableJob(ctx, b)
	if err != nil {
		return err
	}
	if j != nil {
		if needed, err := m.needsBackup(b, j.rec, j.state.Progress()); !needed {
			return err
		}
	}
	if err := m.unpackBackup(b); err != nil {
		return err
	}
	deletion, err := admin.PlanDeletion(ctx, m.cluster.auth, name, true)
	if err != nil {
		return err
	}
	var purgeErr error
	err = deletion.Do(ctx, m.cluster.auth, func() { purgeErr = admin.Purge(ctx, m.cluster.link.NATS(), m.servers(), name) })
	if err := errors.Join(err, purgeErr); err != nil {
		return err
	}
	return os.Rename(filepath.Join(m.cmd.Dir, unpackedDir), m.folder.Job(name))
}
