package export

import (
	"os"
	"path/filepath"

	"tributary/job"
)

// WholeDir is the subfolder of a run's folder in which a machine with a broker keeps a backup of each job.
const WholeDir = "whole"

// WholePath returns the path of the backup that the launchers keep of a job in the run's folder dir.
func WholePath(dir, job string) string { return filepath.Join(dir, WholeDir, job+".tar") }

// OpenWhole opens the backup at [WholePath]. The caller must close the file.
func OpenWhole(dir, job string, progress func(string)) (*BackupReader, *os.File, error) {
	f, err := os.Open(WholePath(dir, job))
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
