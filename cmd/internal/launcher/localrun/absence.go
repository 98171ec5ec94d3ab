package localrun

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
)

// AbsenceFile is the name of the file in a launcher's folder that has its [Absence]. It counts only while that folder is
// locked. The launcher renews the file's time every second.
const AbsenceFile = "absence.json"

// Absence is what a launcher of a list of machines knows about the absent ones. Commands read it from the run's folder,
// because no broker may be left to ask.
type Absence struct {
	Machines []string            `json:"machines,omitempty"`
	Jobs     map[string]Standing `json:"jobs,omitempty"` // the jobs that stand
	Since    time.Time           `json:"since,omitzero"` // when they began to

	// While jobs stand, these are the servers that are up, and the addresses of the brokers that are.
	Servers []string `json:"servers,omitempty"`
	Brokers []string `json:"brokers,omitempty"`
}

// Standing describes a job that cannot continue without absent machines.
type Standing struct {
	Wait       watch.Wait `json:"wait"` // Its names are the needed machines.
	Stopped    bool       `json:"stopped,omitempty"`
	Checkpoint uint64     `json:"checkpoint"`
	Steps      uint64     `json:"steps"`
	// NoRecord is true on a machine that waits to join the run, and has no files of it. Its launcher knows only the
	// machines. The job's name is that of its command, and the script may have chosen another.
	NoRecord bool `json:"no_record,omitempty"`
}

// unrecorded returns the name of the job of which the machine has no record, or "".
func (a Absence) unrecorded() string {
	for name, j := range a.Jobs {
		if j.NoRecord {
			return name
		}
	}
	return ""
}

// standing returns what a job needs, and reports whether it stands.
func (a Absence) standing(job string) (_ Standing, stands bool) {
	j, stands := a.Jobs[cmp.Or(a.unrecorded(), job)]
	return j, stands
}

// OnReplacement returns the folder of a machine that waits to join a run and has no files of it, and the name of the job.
// It returns nil unless a command's argument, which is the name of a job or a path as for [At], means such a job.
func OnReplacement(arg string) (_ *Run, job string) {
	waits := func(r *Run) bool { return r.Absence().unrecorded() != "" }
	if IsPath(arg) {
		path := filepath.Clean(arg)
		if r := (&Run{Dir: path}); waits(r) {
			return r, r.Absence().unrecorded()
		}
		if r := (&Run{Dir: filepath.Dir(path)}); waits(r) {
			return r, filepath.Base(path)
		}
		return nil, ""
	}
	if r := (&Run{Dir: filepath.Join(defaultParent, arg)}); waits(r) {
		return r, arg
	}
	var found []*Run // A script may name its job otherwise than its folder.
	for _, dir := range (&Run{Dir: defaultParent}).match("*") {
		if r := (&Run{Dir: dir}); waits(r) {
			found = append(found, r)
		}
	}
	if len(found) != 1 || Find(arg) != nil {
		return nil, ""
	}
	return found[0], arg
}

// Absence returns the report of a live launcher of the folder, or the zero value. In a shared folder, the launcher that
// hears the most machines counts.
func (r *Run) Absence() Absence {
	all := slices.DeleteFunc(r.launchers(), func(l liveLauncher) bool { return l.reported.IsZero() })
	if len(all) == 0 {
		return Absence{}
	}
	return slices.MinFunc(all, func(a, b liveLauncher) int { return len(a.report.Machines) - len(b.report.Machines) }).report
}

// liveLauncher is a launcher of a list that uses the run's folder.
type liveLauncher struct {
	dir      string
	report   Absence
	reported time.Time // zero if it has no report
}

// frozenAfter is by how much a report must be older than the latest one for its launcher to count as frozen. It is less than
// the silence after which the others report that launcher as absent.
const frozenAfter = 5 * time.Second

// launchers returns the launchers that hold their locks, without the frozen ones. On a file server, the locks of a dead
// machine last too. It compares only the times of files, so the machines' clocks do not matter.
func (r *Run) launchers() (all []liveLauncher) {
	var latest time.Time
	for _, dir := range r.match("machine-*") {
		if rundir.Locked(dir) {
			l := readLauncher(dir)
			if all = append(all, l); l.reported.After(latest) {
				latest = l.reported
			}
		}
	}
	return slices.DeleteFunc(all, func(l liveLauncher) bool { return !l.reported.IsZero() && latest.Sub(l.reported) > frozenAfter })
}

func readLauncher(dir string) liveLauncher {
	l := liveLauncher{dir: dir}
	file, err := os.Open(filepath.Join(dir, AbsenceFile)) // An open file has the file server's current time, and not a cached one.
	if err != nil {
		return l
	}
	defer file.Close() // only read
	if info, err := file.Stat(); err == nil && json.NewDecoder(file).Decode(&l.report) == nil {
		l.reported = info.ModTime()
	}
	return l
}

// AddTo adds the absent machines to a job's status. If the job stands, they become the cause of its wait.
func (a Absence) AddTo(s *watch.Status) {
	s.AbsentMachines = a.Machines
	if j, stands := a.standing(s.Job); stands {
		j.Wait.Seconds = max(0, time.Since(a.Since).Seconds())
		s.WaitingFor = &j.Wait
		s.NeededMachines = j.Wait.Names
	}
}

// Status returns what the launcher knows of a job, and reports whether that job stands.
func (a Absence) Status(job string) (_ watch.Status, stands bool) {
	j, stands := a.standing(job)
	s := watch.Status{Job: job, State: watch.Unknown, Step: j.Checkpoint, Checkpoint: j.Checkpoint, Steps: j.Steps}
	if j.Stopped {
		s.State = watch.Stopped
	}
	a.AddTo(&s)
	return s, stands
}
