package machines

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/private"
)

// Met is what a launcher records of a run that it has met, until it takes part in it. Without this record, waiting
// machines would take the run for a new one once its machines are gone.
type Met struct {
	Run      int64     `json:"run"`
	Replaces bool      `json:"replaces,omitempty"` // See [State.Replaces].
	Jobs     []SeenJob `json:"jobs,omitempty"`
}

// MetFile is the name of the file in a launcher's folder that has its [Met].
const MetFile = "met-run.json"

func (f Folder) metPath() string { return filepath.Join(f.Launcher(), MetFile) }

// Met returns the launcher's record, or the zero value if it has none that can be read.
func (f Folder) Met() (m Met) {
	if text, err := os.ReadFile(f.metPath()); err != nil || json.Unmarshal(text, &m) != nil {
		return Met{}
	}
	return m
}

// WriteMet replaces the launcher's record. The zero value removes it.
func (f Folder) WriteMet(m Met) error {
	if m.Run == 0 {
		return removeFile(f.metPath())
	}
	text, _ := json.Marshal(m) // No field can fail to encode.
	return checkpoint.WriteFile(f.metPath(), append(text, '\n'))
}

// ForgetMet removes the records of all launchers in a run's folder.
func ForgetMet(dir string) (err error) {
	paths, _ := fs.Glob(os.DirFS(dir), "machine-*/"+MetFile) // The pattern is valid.
	for _, path := range paths {
		err = errors.Join(err, removeFile(filepath.Join(dir, path)))
	}
	return err
}

func removeFile(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Enrol makes the folder of a waiting machine belong to the run of a plan, before it gets files of that run. The folder
// has no replica of the store then. Enrol keeps the note of a machine that has taken part in the run.
func (f Folder) Enrol(plan Plan) error {
	notes, err := f.Notes()
	if err != nil {
		return err
	}
	if own := notes[f.Place]; own.Plan.Run == plan.Run && (own.Term > 0 || own.Plan.Store >= plan.Store) {
		return nil
	}
	if err := errors.Join(os.RemoveAll(f.Broker()), private.MakeDir(f.state(""))); err != nil {
		return err
	}
	if !rundir.Exists(f.state(prepareLock)) {
		if err := os.WriteFile(f.state(prepareLock), nil, 0o600); err != nil {
			return err
		}
	}
	return f.Write(Note{Plan: plan, End: Stopped})
}

// noteReplacing sets [State.Replaces] when a new machine meets a launcher that has started the run.
func (a *agreement) noteReplacing() {
	note := a.cfg.Notes[a.cfg.Place]
	isNew := !a.own.hasStarted() && (note.Term == 0 || note.Host != a.cfg.Name())
	hasRun := func(s State) bool { return s.hasStarted() && s.KnownRun != 0 }
	if isNew && !a.own.Replaces && a.view.Any(hasRun) && a.isAccepted() {
		a.update(func(s *State) { s.Replaces = true })
	}
}
