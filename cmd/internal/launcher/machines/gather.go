package machines

import (
	"cmp"
	"os"
	"path/filepath"

	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/private"
	"tributary/internal/core/ledger"
	"tributary/internal/server/metrics"
)

// gather moves the jobs in one server's folder into another's, and what is left over into the folder aside.
func gather(from, to, aside string) error {
	entries, err := os.ReadDir(from)
	if err := cmp.Or(err, private.MakeDir(to)); err != nil {
		return err
	}
	for _, e := range entries {
		if name := e.Name(); e.IsDir() {
			if err := mergeJob(filepath.Join(from, name), filepath.Join(to, name), filepath.Join(aside, name+".older")); err != nil {
				return err
			}
		}
	}
	return os.Rename(from, filepath.Join(aside, filepath.Base(from)))
}

// mergeJob leaves at the path to whichever folder of a job has the later decisions, with the checkpoints of both.
func mergeJob(from, to, aside string) error {
	if !rundir.Exists(to) {
		return os.Rename(from, to)
	}
	bySubmission := cmp.Compare(submissionIn(from), submissionIn(to))
	newer, older := to, from
	if cmp.Or(bySubmission, progressIn(from).Compare(progressIn(to))) > 0 {
		newer, older = from, to
	}
	if bySubmission == 0 {
		if err := linkCheckpoints(older, newer); err != nil {
			return err
		}
	}
	if newer == to {
		return nil
	}
	if err := os.Rename(to, aside); err != nil {
		return err
	}
	return os.Rename(from, to)
}

// progressIn returns the progress of the decisions in a job's folder. It replays them, because the last checkpoint
// of a job that has gone back is not its highest.
func progressIn(dir string) ledger.Progress {
	decided, err := metrics.ReadRecord(dir, ledger.State{})
	if err != nil || decided == nil {
		return metrics.ReadProgress(dir)
	}
	return decided.Sum().Progress()
}

// submissionIn returns the submission to which a job's folder belongs, or 0. Later submissions have larger numbers.
func submissionIn(dir string) uint64 {
	rec, err := export.JobIn(dir)
	if err != nil {
		return 0
	}
	return uint64(rec.SubmissionID())
}
