package launch

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"tributary/cluster/admin"
	"tributary/cmd/internal/export"
	"tributary/job"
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

// restoreBackup restores the job of --from, if that is needed. before is the survey of the restore without the backup.
func (m *listed) restoreBackup(ctx context.Context, before *survey) error {
	jobs, _ := m.jobs(ctx) // The next use of the store reports the error.
	m.backup.optional = len(jobs) > 0
	after := m.newSurvey()
	place := func(ctx context.Context, b *export.BackupReader) error { return m.placeBackup(ctx, b, before, after) }
	if err := m.readBackup(ctx, place); err != nil {
		return err
	}
	return m.restoreJobs(ctx, after)
}

// placeBackup gives this machine's server the backup of --from, unless the servers can read a checkpoint of the same or
// a later step. A backup from the job's past counts as one more whole checkpoint, so the parts of later checkpoints stay.
// Any other backup replaces the job.
func (m *listed) placeBackup(ctx context.Context, b *export.BackupReader, before, after *survey) error {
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
	if w := m.wholeOf(b); before.hasPassed(w) {
		after.add(w)
		return m.addUnpacked(ctx, b.Record)
	}
	return m.replaceWithUnpacked(ctx, name)
}

// addUnpacked takes the job out of the store, and adds the unpacked backup to the files of this machine's server.
func (m *listed) addUnpacked(ctx context.Context, rec *job.Record) error {
	if err := m.withdrawAndWait(ctx, rec.Name); err != nil {
		return err
	}
	unpacked, own := filepath.Join(m.cmd.Dir, unpackedDir), m.folder.Job(rec.Name)
	if export.HasJob(own, rec) {
		return errors.Join(m.folder.TakeUnpacked(rec.Name, unpacked), os.RemoveAll(unpacked))
	}
	return errors.Join(os.RemoveAll(own), os.Rename(unpacked, own))
}

// replaceWithUnpacked deletes the job on all servers, and makes the unpacked backup its only folder.
func (m *listed) replaceWithUnpacked(ctx context.Context, name string) error {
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
