package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/local/export"
	"tributary/internal/core/ledger"
	"tributary/job"
)

// restoreFile restores the job of --from, unless the servers can read a checkpoint of the same or a later step. before is
// the survey of the restore without the backup.
func (r *Restorer) restoreFile(ctx context.Context, before *survey) error {
	jobs, _ := r.c.jobs(ctx) // The next use of the store reports the error.
	var backup *export.BackupReader
	isNeeded := func(b *export.BackupReader) (bool, error) {
		backup = b
		j, err := r.c.job(ctx, b.Record.Name)
		if j == nil {
			return err == nil, err
		}
		return r.file.isNewer(b, j.Record, r.readableProgress(j))
	}
	outcome := "the backup is not used"
	if r.file.Fresh { // The launchers delete the jobs before their brokers start.
		outcome += ", and --fresh has already deleted any earlier jobs"
	}
	if err := r.file.unpack(ctx, reading{optional: len(jobs) > 0, isNeeded: isNeeded, outcome: outcome}); err != nil {
		return err
	}
	after := newSurvey(r.c.Servers.Ask)
	if r.file.unpacked {
		if err := r.place(ctx, backup, before, after); err != nil {
			return fmt.Errorf("--from %s: %w; job %q is not restored, and may have lost its earlier checkpoints: keep the file, and repeat the command",
				r.file.Path, err, backup.Record.Name)
		}
	}
	return r.restoreJobs(ctx, after)
}

// readableProgress returns how far the job has come. If it was just restored, checkpoints that have lost parts do not count.
func (r *Restorer) readableProgress(j *localrun.History) ledger.Progress {
	state := j.State
	if before := r.restored[j.Record.Name]; before != nil {
		state.Left = before.Left
	}
	return state.Progress()
}

// place gives this machine's server the unpacked backup. A backup from the job's past counts as one more local backup, so
// the parts of later checkpoints stay. Any other backup replaces the job.
func (r *Restorer) place(ctx context.Context, b *export.BackupReader, before, after *survey) error {
	if described := describeBackup(b, r.m.Name()); before.hasPassed(described) {
		after.add(described)
		return r.addUnpacked(ctx, b.Record)
	}
	return r.replaceWithUnpacked(ctx, b.Record.Name)
}

// addUnpacked takes the job out of the store, and adds the unpacked backup to the files of this machine's server.
func (r *Restorer) addUnpacked(ctx context.Context, rec *job.Record) error {
	if err := r.withdrawAndWait(ctx, rec.Name); err != nil {
		return err
	}
	unpacked, own := r.file.unpackedDir(), r.m.Folder.Job(rec.Name)
	if export.HasJob(own, rec) {
		return errors.Join(r.m.Folder.TakeUnpacked(rec.Name, unpacked), os.RemoveAll(unpacked))
	}
	return errors.Join(os.RemoveAll(own), os.Rename(unpacked, own))
}

// replaceWithUnpacked deletes the job on all servers, and makes the unpacked backup its only folder.
func (r *Restorer) replaceWithUnpacked(ctx context.Context, name string) error {
	deletion, err := admin.PlanDeletion(ctx, r.c.Store, name, true)
	if err != nil {
		return err
	}
	var purgeErr error
	err = deletion.Do(ctx, r.c.Store, func() { purgeErr = r.c.Servers.Purge(ctx, r.m.servers(), name) })
	if err := errors.Join(err, purgeErr); err != nil {
		return err
	}
	return os.Rename(r.file.unpackedDir(), r.m.Folder.Job(name))
}
