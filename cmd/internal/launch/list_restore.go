package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"tributary/cluster/admin"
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
		attempt, done := m.until(ctx, func(machines.View) error {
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

// placeBackup replaces the job with the backup, in this machine's server, unless the job is at the same or a later step.
func (m *listed) placeBackup(ctx context.Context, b *export.BackupReader) error {
	name := b.Record.Name
	jobs, err := m.jobs(ctx)
	if err != nil {
		return err
	}
	for _, j := range jobs {
		if j.rec.Name != name {
			continue
		}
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
	return os.Rename(filepath.Join(m.cmd.Dir, unpackedDir), filepath.Join(m.folder.Server(), name))
}
