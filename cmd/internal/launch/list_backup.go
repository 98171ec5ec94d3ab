package launch

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"tributary/cluster/admin"
	"tributary/cmd/internal/export"
	"tributary/ledger"
)

// readableProgress returns how far the job has come. If it was just restored, checkpoints that have lost parts do not count.
func (m *listed) readableProgress(j *storedJob) ledger.Progress {
	state := j.state
	if before := m.restored[j.rec.Name]; before != nil {
		state.Left = before.Left
	}
	return state.Progress()
}

// placeBackup replaces the job with the backup of --from, in this machine's server, unless the servers can read a
// checkpoint of the same or a later step.
func (m *listed) placeBackup(ctx context.Context, b *export.BackupReader) error {
	name := b.Record.Name
	jobs, err := m.jobs(ctx)
	if err != nil {
		return err
	}
	if j := findJob(jobs, name); j != nil {
		if needed, err := m.needsBackup(b, j.rec, m.readableProgress(j)); !needed {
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
