package federation

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/local/rundir"
	"tributary/job"
)

// studyFile holds the [studyRules] in the folder of a run of simulate or run_server.
const studyFile = "study.json"

const studyFormat = 1

// studyRules fixes, for the life of a run, the behaviour in which releases differ. A run that release 0.7.0 has begun
// lacks the file, and has the zero value.
type studyRules struct {
	Format         int  `json:"format"`
	ExactAggregate bool `json:"exact_aggregate"` // see [federated.Custom.ExactAggregate]
	// ScriptGenerators makes the hooks and the central evaluation draw from the script's random generators.
	ScriptGenerators bool `json:"script_generators"`
}

// study is the locked folder of a run of simulate or run_server.
type study struct {
	dir     string
	spec    *job.Spec // the job as the script describes it now
	resumes bool      // The folder had a run before.
	rules   studyRules
	warn    func(string)
}

func (s *study) path(name string) string { return filepath.Join(s.dir, name) }

// beganWithFormerRules reports whether release 0.7.0 or an earlier one has begun the run in dir.
func beganWithFormerRules(dir string) bool { return !rundir.Exists(filepath.Join(dir, studyFile)) }

// hasBegun reports whether the run has a state or a result.
func (s *study) hasBegun() bool {
	return s.resumes && (rundir.Exists(s.path(rundir.StateFile)) || hasFinished(s.dir))
}

// isComplete reports whether the run has finished, and the script asks for no further rounds.
func (s *study) isComplete() bool {
	return s.resumes && hasFinished(s.dir) && s.spec.StepCount() <= rundir.ReadSummary(s.dir).Steps
}

// open reads the rules of the run. It records them, the job and the hooks if the run has not begun.
func (s *study) open(hooks rundir.Hooks) error {
	if !s.hasBegun() {
		s.rules = studyRules{Format: studyFormat, ExactAggregate: true, ScriptGenerators: true}
		return cmp.Or(rundir.SaveJob(s.dir, s.spec), rundir.NoteHooks(s.dir, hooks), rundir.SaveJSON(s.path(studyFile), s.rules))
	}
	s.compareHooks(hooks)
	text, err := os.ReadFile(s.path(studyFile))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case json.Unmarshal(text, &s.rules) != nil || s.rules.Format < 1:
		return attach.ErrUsage.Errorf("%s is damaged: restore it from a copy, or choose another dir=", s.path(studyFile))
	case s.rules.Format > studyFormat:
		return fmt.Errorf("%s was written by a newer version: upgrade tributary", s.path(studyFile))
	}
	return nil
}

// compareHooks warns if the run has begun with other hooks. A script needs none to fetch a result.
func (s *study) compareHooks(now rundir.Hooks) {
	file, _ := os.ReadFile(s.path(rundir.HooksFile)) // A missing file describes no hooks.
	was := rundir.ParseHooks(file)
	if was.Class == now.Class && slices.Equal(was.Methods, now.Methods) || now.Class == "" && s.isComplete() {
		return
	}
	s.warn(fmt.Sprintf("the run in %s has recorded %v at its start, and resumes with %v: unless you intend that, pass the same hooks=, or choose another dir=", s.dir, was, now))
}

// amend implements [federated.Options.Amended].
func (s *study) amend(round uint64, changes []string) error {
	s.warn(fmt.Sprintf("the run in %s changes from round %d on: %s", s.dir, round, strings.Join(changes, ", ")))
	if hasFinished(s.dir) {
		if err := cmp.Or(os.Remove(s.path(rundir.SummaryFile)), syncPaths(s.dir)); err != nil {
			return err
		}
	}
	return rundir.SaveJob(s.dir, s.spec)
}

// warnOfIdleChanges warns if the script's job differs from that of the complete run.
func (s *study) warnOfIdleChanges() {
	stored, err := rundir.ReadJob(s.dir)
	if err != nil {
		return
	}
	stored.Timeouts = s.spec.Timeouts // They still apply to the offer of the final model.
	if differences, _ := differingFields(job.NewRecord(stored, nil), s.spec); differences != "" {
		s.warn(fmt.Sprintf("the run in %s has finished, and its result lacks these changes: %s; give it more rounds, or choose another dir=", s.dir, differences))
	}
}
