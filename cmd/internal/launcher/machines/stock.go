package machines

import (
	"cmp"
	"slices"
	"time"

	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/ledger"
	"tributary/job"
)

// Without the store, no server can say which checkpoints exist. So the launchers list their files in their states
// whenever the run does not simply go on, and each works out from those lists what could be restored.

// Stock lists the files that a machine has of a run.
type Stock struct {
	Run   int64
	Jobs  []JobFiles `json:",omitzero"`
	Takes bool       `json:",omitzero"` // The machine may fetch files: it was not refused, and its folder is local.
}

// JobFiles describes what a machine has of one job.
type JobFiles struct {
	SeenJob
	Checkpoints []Checkpoint          `json:",omitzero"` // those that its decisions retain, the latest last
	Forks       []ledger.Fork         `json:",omitzero"` // See [ledger.State.Forks].
	Left        []ledger.CheckpointID `json:",omitzero"` // See [ledger.State.Left].
	StepTime    time.Duration         `json:",omitzero"`

	Parts   []ledger.Part    `json:",omitzero"`
	Backup  LocalBackup      `json:",omitzero"`
	Request localrun.Request `json:",omitzero"`
}

// SeenJob says how far a job has come according to some machine's decisions.
type SeenJob struct {
	Name       string           `json:"name"`
	Submission job.SubmissionID `json:"submission"`
	Progress   ledger.Progress  `json:"progress"`
	Step       uint64           `json:"step"`              // of its latest checkpoint, as users count it
	Private    bool             `json:"private,omitempty"` // It is private and unfinished, so going back would forget spent budget.
}

// Compare orders two reports of one job from old to new.
func (j SeenJob) Compare(other SeenJob) int {
	return cmp.Or(cmp.Compare(j.Submission, other.Submission), j.Progress.Compare(other.Progress))
}

// Checkpoint describes a checkpoint that a job retains.
type Checkpoint struct {
	ID    ledger.CheckpointID
	Step  uint64 // as users count it
	Parts int
}

// Inventory has the files that several machines have of the latest submission of one job.
type Inventory struct {
	Latest  JobFiles // of the machine with the latest decisions
	sources []source
}

type source struct {
	*State
	files JobFiles
}

// Inventories returns an inventory for each job of a run of which one of the launchers has files, sorted by name.
func Inventories(launchers []State, run int64) (all []Inventory) {
	for i := range launchers {
		for _, files := range launchers[i].Stock.Jobs {
			if launchers[i].Stock.Run != run {
				break
			}
			at, found := slices.BinarySearchFunc(all, files.Name, func(x Inventory, name string) int { return cmp.Compare(x.Latest.Name, name) })
			if !found {
				all = slices.Insert(all, at, Inventory{Latest: files})
			}
			all[at].add(source{&launchers[i], files})
		}
	}
	return all
}

func (i *Inventory) add(s source) {
	if s.files.Compare(i.Latest.SeenJob) > 0 {
		i.Latest = s.files
	}
	i.sources = slices.DeleteFunc(append(i.sources, s), func(x source) bool { return x.files.Submission != i.Latest.Submission })
}

// Among returns the inventory with only the files of the launchers that meet a condition. It keeps the latest decisions.
func (i Inventory) Among(meets func(State) bool) Inventory {
	i.sources = slices.DeleteFunc(slices.Clone(i.sources), func(s source) bool { return !meets(*s.State) })
	return i
}

// ranked returns the sources from the greatest in an order to the least. Of equal ones it prefers a machine without a
// signal, because the others need their links for their last files.
func (i Inventory) ranked(compare func(a, b JobFiles) int) []source {
	leaves := func(s source) int {
		if s.HasNotice() {
			return 1
		}
		return 0
	}
	return slices.SortedStableFunc(slices.Values(i.sources), func(a, b source) int { return cmp.Or(compare(b.files, a.files), leaves(a)-leaves(b)) })
}

// byBackup returns the sources, with the newest backup of the job's history first.
func (i Inventory) byBackup() []source {
	return i.ranked(func(a, b JobFiles) int { return i.backupOf(a).Checkpoint.Compare(i.backupOf(b).Checkpoint) })
}

// backupOf returns a machine's local backup, or the zero value if the job has gone back behind it.
func (i Inventory) backupOf(files JobFiles) LocalBackup {
	if history := (ledger.State{Forks: i.Latest.Forks, Left: i.Latest.Left}); history.Abandoned(files.Backup.Checkpoint) {
		return LocalBackup{}
	}
	return files.Backup
}

// newestBackup returns the newest backup of the job's history with its machine, or zero values.
func (i Inventory) newestBackup() (LocalBackup, source) {
	if len(i.sources) == 0 {
		return LocalBackup{}, source{}
	}
	s := i.byBackup()[0]
	return i.backupOf(s.files), s
}

// holders returns the machines that have a part.
func (i Inventory) holders(p ledger.Part) []source {
	return slices.DeleteFunc(slices.Clone(i.sources), func(s source) bool { return !slices.Contains(s.files.Parts, p) })
}

// newestComplete returns the newest checkpoint of which the machines have all parts, or the zero value.
func (i Inventory) newestComplete() Checkpoint {
	has := map[ledger.Part]bool{}
	for _, s := range i.sources {
		for _, p := range s.files.Parts {
			has[p] = true
		}
	}
	for _, c := range slices.Backward(i.Latest.Checkpoints) {
		shard := 0
		for has[ledger.Part{Cut: c.ID, Shard: shard}] {
			shard++
		}
		if shard >= c.Parts {
			return c
		}
	}
	return Checkpoint{}
}

// Restorable returns the step from which the machines can restore the job, or 0.
func (i Inventory) Restorable() uint64 {
	backup, _ := i.newestBackup()
	return max(backup.Step, i.newestComplete().Step)
}

// Needs reports whether a restore of the job would be better off with some file that only a launcher in other has.
func (i Inventory) Needs(other Inventory) bool {
	floor := i.Restorable()
	if backup, _ := other.newestBackup(); backup.Step > floor {
		return true
	}
	for _, c := range i.Latest.Checkpoints {
		for shard := range c.Parts {
			if p := (ledger.Part{Cut: c.ID, Shard: shard}); c.Step > floor && len(i.holders(p)) == 0 && len(other.holders(p)) > 0 {
				return true
			}
		}
	}
	return false
}
