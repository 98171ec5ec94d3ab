package localrun

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tributary/cmd/internal/local/rundir"
	"tributary/comm"
	"tributary/internal/base/shell"
	"tributary/internal/core/watch"
)

// defaultParent holds the folders of runs that were started without --dir.
const defaultParent = "runs"

// All returns the runs in the default place, sorted by folder.
func All() (runs []*Run) {
	for _, dir := range (&Run{Dir: defaultParent}).match("*") {
		if r := (&Run{Dir: dir}); r.exists() {
			runs = append(runs, r)
		}
	}
	return runs
}

// Find returns the run in the default folder of a job, or nil if there is none. A script may name its job otherwise than
// its folder, so Find also accepts another run in that place if it is the only one that has the job.
func Find(job string) *Run {
	if comm.ValidToken(job) != nil {
		return nil
	}
	if r := (&Run{Dir: filepath.Join(defaultParent, job)}); r.exists() {
		return r
	}
	found := slices.DeleteFunc(All(), func(r *Run) bool { return !r.Has(job) })
	if len(found) != 1 {
		return nil
	}
	return found[0]
}

// IsPath reports whether a command's argument is a path. A job's name has no slash, and is not a dot.
func IsPath(arg string) bool {
	return strings.Contains(filepath.ToSlash(arg), "/") || arg == "." || arg == ".."
}

// At returns the run and the job that a path stands for. The path is the folder of a run that has one job, or the
// folder of any run followed by the name of one of its jobs.
func At(path string) (*Run, string, error) {
	r := &Run{Dir: filepath.Clean(path)}
	if !r.exists() {
		return inParent(r.Dir)
	}
	switch jobs := r.Jobs(); len(jobs) {
	case 0:
		return nil, "", fmt.Errorf("the run in %s has no job, because its script has not created one", r.Dir)
	case 1:
		return r, jobs[0], nil
	default:
		return nil, "", fmt.Errorf("the run in %s has the jobs %s: choose one, as in %s",
			r.Dir, strings.Join(jobs, ", "), shell.Quote(r.PathOf(jobs[0])))
	}
}

// PathOf returns a path that [At] resolves to one of the run's jobs.
func (r *Run) PathOf(job string) string {
	if len(r.Jobs()) == 1 && IsPath(r.Dir) {
		return r.Dir
	}
	return r.Dir + "/" + job
}

// inParent is [At] for a path that is not the folder of a run.
func inParent(path string) (*Run, string, error) {
	parent := &Run{Dir: filepath.Dir(path)}
	if job := filepath.Base(path); parent.Has(job) {
		return parent, job, nil
	}
	others := All()
	if parent.exists() {
		others = []*Run{parent}
	}
	if jobs := DescribeJobs(others); jobs != "" {
		return nil, "", fmt.Errorf("%s has no run of a script; there is %s", path, jobs)
	}
	return nil, "", fmt.Errorf("%s has no run of a script: name the folder that the run printed at its start", path)
}

// DescribeJobs names the jobs of the runs with their folders, or returns "" if there is no job.
func DescribeJobs(runs []*Run) string {
	var each []string
	for _, r := range runs {
		for _, job := range r.Jobs() {
			each = append(each, fmt.Sprintf("%q in %s", job, r.Dir))
		}
	}
	return watch.List(each)
}

func (r *Run) exists() bool { return len(r.serverFolders()) > 0 }

// Has reports whether one of the run's servers has a folder of the job.
func (r *Run) Has(job string) bool {
	has := func(dir string) bool { return rundir.Exists(filepath.Join(dir, job)) }
	return comm.ValidToken(job) == nil && slices.ContainsFunc(r.serverFolders(), has)
}

// Jobs returns the sorted names of the jobs of which the run's servers have folders.
func (r *Run) Jobs() (names []string) {
	for _, dir := range r.serverFolders() {
		entries, _ := os.ReadDir(dir) // The other servers have the same jobs.
		for _, e := range entries {
			name := strings.TrimSuffix(e.Name(), ".job") // A server adds this if one of its files has the job's name.
			if !e.Type().IsRegular() && comm.ValidToken(name) == nil {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
