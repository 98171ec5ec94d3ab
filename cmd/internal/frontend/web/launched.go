package web

import (
	"io/fs"
	"os"
	"path"
	"time"

	"tributary/cmd/internal/local/rundir"
)

// launchedJob is a job in a folder of `tributary run`. Its curves are in the folder of the server that coordinated it.
type launchedJob struct {
	dir     string
	written time.Time
}

// launchedJobs returns the jobs of an ended `tributary run` in dir, by name. If several servers have coordinated a job,
// the last one counts. An active run gives none, because only its cluster knows the state of its jobs.
func launchedJobs(root *os.Root, dir string) map[string]launchedJob {
	run, err := root.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer run.Close()
	curves, _ := fs.Glob(run.FS(), "cluster/ps-*/*/"+rundir.MetricsFile) // The pattern is valid.
	jobs := map[string]launchedJob{}
	for _, file := range curves {
		jobDir := path.Join(dir, path.Dir(file))
		server := folder{root: root.Name(), dir: path.Dir(jobDir)}
		if active, _ := server.locked(); active {
			return nil
		}
		name := path.Base(jobDir)
		if written, ok := isRun(root, jobDir); ok && written.After(jobs[name].written) {
			jobs[name] = launchedJob{dir: jobDir, written: written}
		}
	}
	return jobs
}

// launchedID returns the ID of a job in the run with the given ID.
func launchedID(run, job string) string {
	if path.Base(run) == job {
		return run
	}
	return path.Join(run, job)
}
