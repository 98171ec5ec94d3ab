package localrun

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tributary/cmd/internal/local/rundir"
	"tributary/watch"
)

// AbsenceFile is the name of the file in a launcher's folder that has its [Absence]. It counts only while that folder is
// locked.
const AbsenceFile = "absence.json"

// Absence is what a launcher of a list of machines knows about the absent ones. Commands read it from the run's folder,
// because no broker may be left to ask.
type Absence struct {
	Machines []string            `json:"machines,omitempty"`
	Jobs     map[string]Standing `json:"jobs,omitempty"` // the jobs that stand
	Since    time.Time           `json:"since,omitzero"` // when they began to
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

// OnReplacement returns the status of a job on a machine that waits to join its run, and has no files of it. It reports
// whether a command's argument, which is the name of a job or a path as for [At], means such a job.
func OnReplacement(arg string) (_ watch.Status, is bool) {
	if IsPath(arg) {
		path := filepath.Clean(arg)
		if a := (&Run{Dir: path}).Absence(); a.unrecorded() != "" {
			return a.Status(a.unrecorded())
		}
		return statusWithoutRecord(filepath.Dir(path), filepath.Base(path))
	}
	if s, is := statusWithoutRecord(filepath.Join(defaultParent, arg), arg); is || Find(arg) != nil {
		return s, is
	}
	var found []watch.Status // A script may name its job otherwise than its folder.
	for _, dir := range (&Run{Dir: defaultParent}).match("*") {
		if s, is := statusWithoutRecord(dir, arg); is {
			found = append(found, s)
		}
	}
	if len(found) != 1 {
		return watch.Status{}, false
	}
	return found[0], true
}

func statusWithoutRecord(dir, job string) (_ watch.Status, is bool) {
	a := (&Run{Dir: dir}).Absence()
	if a.unrecorded() == "" {
		return watch.Status{}, false
	}
	return a.Status(job)
}

// Absence returns the report of a live launcher of the folder, or the zero value. In a shared folder, the launcher that
// hears the most machines counts.
func (r *Run) Absence() Absence {
	var all []Absence
	for _, path := range r.match("machine-*/" + AbsenceFile) {
		var a Absence
		if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &a) == nil && rundir.Locked(filepath.Dir(path)) {
			all = append(all, a)
		}
	}
	if all == nil {
		return Absence{}
	}
	return slices.MinFunc(all, func(a, b Absence) int { return len(a.Machines) - len(b.Machines) })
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
