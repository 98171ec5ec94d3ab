package recovery

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"tributary/checkpoint"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/internal/core/ledger"
	"tributary/job"
)

// stockReader reads a machine's [machines.Stock]. It reads a job's files again only when its folder has changed.
type stockReader struct {
	m    Machine
	jobs map[string]listedJob // by the path of the job's folder

	// These fields are renewed every [notesValid], because a shared folder has a note for each machine.
	readAt   time.Time
	isShared bool
	hasOther bool // The folder has the run only at other places. The server gets their files at its start.
}

type listedJob struct {
	stamp string
	files machines.JobFiles // zero if the folder has no record
}

const notesValid = 5 * time.Second

func (r *stockReader) read(s machines.Status) machines.Stock {
	v, own := s.View, s.View[r.m.Place]
	if time.Since(r.readAt) > notesValid {
		notes, _ := r.m.Folder.Notes() // The launcher reports a folder that cannot be read.
		holds := r.m.Folder.Holding(notes)
		r.readAt, r.isShared, r.hasOther = time.Now(), r.m.Folder.IsShared(v), !holds.Own && holds.Plan.Run != 0 && !holds.Jobless
	}
	stock := machines.Stock{Run: own.KnownRun, Takes: s.Accepted && !r.isShared && !r.hasOther}
	if own.LatestPlan().Run != own.KnownRun {
		stock.Takes = stock.Takes && (own.Holds.Plan.Run == 0 || own.Holds.Jobless)
		return stock
	}
	places := []int{r.m.Place}
	if r.isShared { // Only a restore with a part of the list needs these lists, and one launcher can make them all.
		places = nil
		if own.MinMachines > 0 && !v.IsOpen() && v.First(func(s machines.State) bool { return s.Phase != machines.Absent }) == r.m.Place {
			places = v.Where(func(machines.State) bool { return true })
		}
	}
	for _, place := range places {
		folder := machines.Folder{Dir: r.m.Folder.Dir, Place: place}
		for _, name := range folder.Jobs() {
			if files := r.readJob(folder.Job(name), name); files.Name != "" {
				stock.Jobs = append(stock.Jobs, files)
			}
		}
	}
	return stock
}

func (r *stockReader) readJob(dir, name string) machines.JobFiles {
	run := &localrun.Run{Dir: r.m.Folder.Dir}
	stamp := stampOf(dir, export.LocalBackupPath(run.Dir, name), run.RequestPath(name))
	if r.jobs[dir].stamp == stamp {
		return r.jobs[dir].files
	}
	var files machines.JobFiles
	if j, err := localrun.HistoryIn(dir); err == nil {
		files = r.describe(j, dir)
	}
	if r.jobs == nil {
		r.jobs = map[string]listedJob{}
	}
	r.jobs[dir] = listedJob{stamp, files}
	return files
}

// stampOf returns a text that changes with the files in a folder, and with further files.
func stampOf(dir string, paths ...string) string {
	var stamp strings.Builder
	add := func(info os.FileInfo, err error) {
		if err == nil && !strings.HasPrefix(info.Name(), ".") { // Temporary files grow all the time.
			fmt.Fprintln(&stamp, info.Name(), info.Size(), info.ModTime().UnixNano())
		}
	}
	entries, _ := os.ReadDir(dir) // A folder that cannot be read has nothing to offer.
	for _, e := range entries {
		add(e.Info())
	}
	for _, path := range paths {
		add(os.Stat(path))
	}
	return stamp.String()
}

func (r *stockReader) describe(j *localrun.History, dir string) machines.JobFiles {
	name := j.Record.Name
	files := machines.JobFiles{Forks: j.State.Forks, Left: j.State.Left, Backup: r.m.describeLocalBackup(name), Request: r.m.requestFor(name)}
	files.SeenJob = machines.SeenJob{Name: name, Submission: j.Record.SubmissionID(), Progress: j.State.Progress(), Step: j.Step(),
		Private: j.Record.Spec.IsPrivate() && !j.State.Finished}
	if r.m.state().MinMachines > 0 {
		files.StepTime = r.m.stepTime(j, latestOf(j, []machines.LocalBackup{files.Backup}))
	}
	for _, id := range j.State.Cuts {
		files.Checkpoints = append(files.Checkpoints, machines.Checkpoint{ID: id, Step: j.Plan.Progress(j.State.Slowest(id)), Parts: j.Parts(id)})
	}
	found, _ := checkpoint.Dir{Path: dir, Job: checkpoint.Dir{Path: dir}.Marked(), SameJob: job.SameRecord}.Files() // It lists what it can read.
	for _, f := range found {
		if !f.Left {
			files.Parts = append(files.Parts, ledger.Part{Cut: f.Cut, Shard: f.Shard})
		}
	}
	return files
}

// requestFor returns the request of `tributary resume --from` that the folder has for a job, or the zero value.
func (m Machine) requestFor(name string) localrun.Request {
	all := (&localrun.Run{Dir: m.Folder.Dir}).Requests()
	if i := slices.IndexFunc(all, func(q localrun.Request) bool { return q.Job == name && q.From != "" }); i >= 0 {
		return all[i]
	}
	return localrun.Request{}
}
