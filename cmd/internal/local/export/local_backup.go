package export

import (
	"os"
	"path/filepath"

	"tributary/job"
)

// LocalBackupDir is the subfolder of a run's folder in which a machine with a broker keeps a backup of each job.
const LocalBackupDir = "whole"

// LocalBackupPath returns the path of the backup that the launchers keep of a job in the run's folder dir.
func LocalBackupPath(dir, job string) string { return filepath.Join(dir, LocalBackupDir, job+".tar") }

// OpenLocalBackup opens the backup at [LocalBackupPath]. The caller must close the file.
func OpenLocalBackup(dir, job string, progress func(string)) (*BackupReader, *os.File, error) {
	f, err := os.Open(LocalBackupPath(dir, job))
	if err != nil {
		return nil, nil, err
	}
	b, err := OpenBackup(f, progress)
	if err != nil {
		f.Close() // only read
		return nil, nil, err
	}
	return b, f, nil
}

// Step returns the step of the backup, as users count it.
func (b *BackupReader) Step() uint64 { return b.Plan.Progress(b.Slowest) }

// HasJob reports whether dir is a server's folder of the submission that rec describes.
func HasJob(dir string, rec *job.Record) bool {
	own, err := JobIn(dir)
	return err == nil && own.SubmissionID() == rec.SubmissionID()
}
