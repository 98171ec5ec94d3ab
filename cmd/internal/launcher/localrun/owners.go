package localrun

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"tributary/cmd/internal/local/rundir"
)

// ownersFile holds [owners]. It lies in the cluster's folder, so it goes with the jobs.
const ownersFile = "cluster/owners.json"

// owners says which command has made each job of a folder. A script may name its jobs itself, and several commands may
// share a folder. A command is known by its --job, whose default is the script's name.
type owners struct {
	Latest string            `json:"latest"` // the command that started last, which has made the jobs that are not listed
	Jobs   map[string]string `json:"jobs"`
}

// owners returns the command of each job in the folder. Without a record, a job belongs to the command of its own name,
// unless the folder is the default one of a command that has no job of its name.
func (r *Run) owners() map[string]string {
	var stored owners
	if text, err := os.ReadFile(filepath.Join(r.Dir, ownersFile)); err != nil || json.Unmarshal(text, &stored) != nil {
		stored = owners{}
		if dir, _ := filepath.Abs(r.Dir); filepath.Base(filepath.Dir(dir)) == "runs" && !r.Has(filepath.Base(dir)) {
			stored.Latest = filepath.Base(dir)
		}
	}
	all := map[string]string{}
	for _, job := range r.Jobs() {
		all[job] = cmp.Or(stored.Jobs[job], stored.Latest, job)
	}
	return all
}

// JobsOf returns the sorted names of the folder's jobs that have the given name or were made under it, and of the others.
func (r *Run) JobsOf(name string) (own, others []string) {
	for job, owner := range r.owners() {
		if job == name || owner == name {
			own = append(own, job)
		} else {
			others = append(others, job)
		}
	}
	slices.Sort(own)
	slices.Sort(others)
	return own, others
}

// NoteCommand records that the jobs which appear from now on are made under the given name.
func (r *Run) NoteCommand(name string) error {
	return rundir.SaveJSON(filepath.Join(r.Dir, ownersFile), owners{Latest: name, Jobs: r.owners()})
}
