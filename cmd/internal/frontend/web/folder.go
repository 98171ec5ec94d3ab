package web

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/shell"
	"tributary/internal/core/watch"
	"tributary/job/jobfile"
)

// These limits apply when reading folders, whose contents are not trusted.
const (
	maxRuns  = 5000
	maxSmall = 1 << 20 // the maximum bytes of a job file or summary
)

// folder holds the files of a run. They are read through an [os.Root], so that no name or link can lead out of the
// folder that the user gave.
type folder struct {
	id   string // identifies the run in URLs
	root string // the folder that the user gave
	dir  string // the run's path within root

	launched bool // The job was started by `tributary run`, so the folder has a job record instead of a job file.
	flower   bool // The folder is that of `tributary flower`, and has no job file either.
}

// at returns the path of the run's folder, for use in commands.
func (f *folder) at() string { return filepath.Join(f.root, filepath.FromSlash(f.dir)) }

// open opens a regular file of the run.
func (f *folder) open(name string) (*os.File, error) {
	root, err := os.OpenRoot(f.root)
	if err != nil {
		return nil, err
	}
	defer root.Close()                                                                    // Closing root does not close the returned file.
	file, err := root.OpenFile(path.Join(f.dir, name), os.O_RDONLY|syscall.O_NONBLOCK, 0) // Opening a named pipe must not block.
	if err != nil {
		return nil, err
	}
	if st, err := file.Stat(); err != nil || !st.Mode().IsRegular() {
		return nil, cmp.Or(err, file.Close(), fmt.Errorf("%s is not a regular file", name))
	}
	return file, nil
}

func (f *folder) small(name string) ([]byte, error) {
	file, err := f.open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, maxSmall))
}

// hooks describes the user's hooks of a simulated run. It returns the zero value for a run without any.
func (f *folder) hooks() rundir.Hooks {
	file, _ := f.small(rundir.HooksFile) // A missing file describes no hooks.
	return rundir.ParseHooks(file)
}

// sites describes the real sites of a run of run_server. It returns the zero value for other runs.
func (f *folder) sites(live bool) rundir.SiteStatus {
	file, _ := f.small(rundir.SiteStatusFile) // A missing file describes no sites.
	return rundir.ParseSiteStatus(file, live)
}

// jobSource returns the name of the file that describes the run's job.
func (f *folder) jobSource() string {
	if f.launched {
		return export.LabelFile
	}
	if f.flower {
		return rundir.FlowerFile
	}
	return rundir.JobFile
}

// jobFile returns the run's job in the form of a job file.
func (f *folder) jobFile() ([]byte, error) {
	text, err := f.small(f.jobSource())
	if err != nil || !f.launched {
		return text, err
	}
	rec, err := export.JobOf(text)
	if err != nil {
		return nil, err
	}
	return jobfile.Marshal(rec.Spec)
}

// locked reports whether a `tributary up` is running in the folder. known is false if the folder has no lock file.
func (f *folder) locked() (locked, known bool) {
	file, err := f.open(rundir.LockFile)
	if err != nil {
		return false, false
	}
	file.Close()
	return rundir.Locked(f.at()), true
}

// find lists the runs in folders, newest first. A run may be one of the folders itself, or lie up to two levels below,
// because `tributary up --seeds` and `tributary simulate` group their runs in a subfolder.
func find(folders []string) []*folder {
	s := runSearch{taken: map[string]bool{}, times: map[*folder]time.Time{}}
	for _, name := range folders {
		root, err := os.OpenRoot(name)
		if err != nil {
			continue // The folder may be created later.
		}
		abs, err := filepath.Abs(name)
		if err != nil {
			abs = name
		}
		s.visit(root, ".", filepath.Base(abs), 2)
		root.Close()
	}
	slices.SortStableFunc(s.found, func(a, b *folder) int {
		return cmp.Or(s.times[b].Compare(s.times[a]), cmp.Compare(b.id, a.id))
	})
	return s.found
}

// runSearch collects runs, and gives them distinct IDs.
type runSearch struct {
	found []*folder
	taken map[string]bool
	times map[*folder]time.Time
}

// visit adds the run in dir, or else those up to depth levels below it.
func (s *runSearch) visit(root *os.Root, dir, id string, depth int) {
	if written, ok := isRun(root, dir); ok {
		_, err := root.Stat(path.Join(dir, rundir.FlowerFile))
		s.add(&folder{id: id, root: root.Name(), dir: dir, flower: err == nil}, written)
		return
	}
	for name, j := range launchedJobs(root, dir) {
		s.add(&folder{id: launchedID(id, name), root: root.Name(), dir: j.dir, launched: true}, j.written)
	}
	if depth == 0 {
		return
	}
	entries, _ := fs.ReadDir(root.FS(), dir) // A folder that cannot be read has no runs.
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if st, err := root.Stat(name); err == nil && st.IsDir() && len(s.found) < maxRuns {
			s.visit(root, name, name, depth-1)
		}
	}
}

func (s *runSearch) add(f *folder, written time.Time) {
	base := f.id
	for i := 2; s.taken[f.id]; i++ {
		f.id = fmt.Sprintf("%s~%d", base, i)
	}
	s.taken[f.id] = true
	s.times[f] = written
	s.found = append(s.found, f)
}

// isRun reports whether a folder holds a run, and returns the time of the run's latest write.
func isRun(root *os.Root, dir string) (newest time.Time, ok bool) {
	for _, name := range []string{rundir.JobFile, rundir.FlowerFile, rundir.MetricsFile, rundir.RoundsFile, rundir.SummaryFile} {
		if st, err := root.Stat(path.Join(dir, name)); err == nil && st.Mode().IsRegular() {
			if st.ModTime().After(newest) {
				newest = st.ModTime()
			}
			ok = ok || name != rundir.SummaryFile
		}
	}
	return newest, ok
}

// end describes how far a run has got, and whether it still runs, according to its files alone.
type end struct {
	rundir.Summary
	time   time.Time // the time of the run's latest write
	live   bool      // A `tributary up` is running in the folder.
	rounds bool      // The run counts rounds instead of steps.
}

// freshFor is how long after its latest write a run still counts as running. It applies only to folders without a lock
// file, such as the report folders of `tributary serve`.
const freshFor = 15 * time.Second

// end determines the state of a run from its summary and the last lines of its files. The summary is missing if the run
// was killed, and outdated if it was resumed and then killed. If the argument over is true, the run counts as ended
// even though its process still holds the folder's lock.
func (f *folder) end(over bool) end {
	live, known := f.locked()
	e := end{live: live && !over}
	if b, err := f.small(rundir.SummaryFile); err == nil {
		e.Summary = rundir.ParseSummary(b)
	}
	last := f.last(rundir.MetricsFile)
	if r := f.last(rundir.RoundsFile); r.Round > 0 {
		last.Step, last.Written, e.rounds = r.Round, r.Written, true
	}
	e.time = last.Written
	switch {
	case e.live:
		e.Classified, e.Measures = nil, nil // Those of a resumed run are outdated.
		e.State, e.Step, e.Seconds = watch.Running, max(last.Step, e.Step), last.Seconds
	case e.State != "" && last.Step <= e.Step:
		if st, err := os.Stat(filepath.Join(f.at(), rundir.SummaryFile)); err == nil {
			e.time = st.ModTime()
		}
	default:
		was := f.last(watch.EventsFile)
		e.State = killed
		if s, ok := map[watch.EventKind]string{watch.End: watch.Finished, watch.Stop: watch.Stopped, watch.Halt: watch.Halted}[was.Kind]; ok {
			e.State = s
		} else if last.Written.IsZero() {
			e.State = "empty"
		} else if !known && time.Since(last.Written) < freshFor {
			e.State = watch.Running
		}
		e.Step, e.Seconds, e.Classified, e.Measures = last.Step, last.Seconds, nil, nil
	}
	return e
}

// killed is the state of a run whose process exited without writing a summary.
const killed = "killed"

// resume returns the command that resumes the run.
func (f *folder) resume() string {
	command := "tributary up"
	if state, err := f.open(rundir.StateFile); err == nil {
		state.Close() // Only simulations write this file, so its existence is enough.
		command = "tributary simulate"
	}
	return shell.Named(command + " --resume " + shell.Quote(f.at()))
}

// last reads the last complete line of the named file. The result is zero if the file is missing.
func (f *folder) last(name string) rundir.LastLine {
	file, err := f.open(name)
	if err != nil {
		return rundir.LastLine{}
	}
	defer file.Close()
	return rundir.ReadLastLine(file)
}
