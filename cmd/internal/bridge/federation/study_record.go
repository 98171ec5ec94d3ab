package federation

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
)

// This file makes sure that the result of a study goes only to the experiment that made it.

// reachedCode holds digests of the user's code, by name. The parent computes them (reached_code.py).
type reachedCode struct {
	Functions map[string]string `json:"functions,omitempty"`
	Settings  map[string]string `json:"settings,omitempty"` // the plain variables that the functions read
}

// differences names what differs in now. Functions have other digests under another version of Python. A setting that
// one side lacks has a value that is not recorded.
func (was reachedCode) differences(now reachedCode, samePython bool) (names []string) {
	for name, digest := range now.Functions {
		if had, ok := was.Functions[name]; samePython && (!ok || had != digest) {
			names = append(names, name)
		}
	}
	for name := range was.Functions {
		if _, ok := now.Functions[name]; samePython && !ok && len(names) == 0 {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Sorted(maps.Keys(now.Settings)) {
		if had, ok := was.Settings[name]; ok && had != now.Settings[name] {
			names = append(names, name)
		}
	}
	return names
}

// studyRecord is the content of [rundir.ExperimentFile].
type studyRecord struct {
	Python  string      `json:"python"`
	Clients reachedCode `json:"clients"`
	Hooks   reachedCode `json:"hooks,omitzero"`
	Initial string      `json:"initial"` // the digest of the initial parameters
}

// experiment is how the parent describes its study.
type experiment struct {
	studyRecord
	NamesInitial bool `json:"names_initial"` // The script has passed initial_parameters.
	Inherits     bool `json:"inherits"`      // Its model holds what an earlier study has left there.
	Accept       bool `json:"accept"`        // The user has said that the folder's run is this experiment.

	hooks rundir.Hooks
}

// checkStart refuses a new study that would start from an earlier one's weights by accident.
func (s *study) checkStart() error {
	if !s.experiment.Inherits || s.hasBegun() || s.spec.StepCount() == 0 {
		return nil
	}
	return attach.ErrUsage.Errorf("this run would start from the parameters that an earlier run has left in the model: " +
		"build a new model for each run, or pass initial_parameters=, also for a warm start")
}

// record stores the experiment as that of the run.
func (s *study) record() error {
	x := &s.experiment
	if err := os.Remove(s.path(rundir.HooksFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return cmp.Or(rundir.NoteHooks(s.dir, x.hooks), rundir.SaveJSON(s.path(rundir.ExperimentFile), x.studyRecord))
}

// compare checks the experiment against that of the run, which has begun. An unfinished run takes edited code, because
// that is how crashes are fixed. A finished run takes any change together with more rounds.
func (s *study) compare() error {
	x := &s.experiment
	var was studyRecord
	text, err := os.ReadFile(s.path(rundir.ExperimentFile))
	isRecorded := err == nil && json.Unmarshal(text, &was) == nil // Releases up to 0.10.0 wrote no record.
	file, _ := os.ReadFile(s.path(rundir.HooksFile))              // A missing file describes no hooks.
	hooks := rundir.ParseHooks(file)

	var otherHooks, otherCode, otherStart string
	onlyFetches := x.hooks.Class == "" && s.isComplete() // A script needs no hooks for that.
	if !onlyFetches && (hooks.Class != x.hooks.Class || !slices.Equal(hooks.Methods, x.hooks.Methods)) {
		otherHooks = fmt.Sprintf("it had %v, and this script has %v", hooks, x.hooks)
	}
	edited := was.Clients.differences(x.Clients, was.Python == x.Python)
	if !onlyFetches {
		edited = append(edited, was.Hooks.differences(x.Hooks, was.Python == x.Python)...)
	}
	if isRecorded && len(edited) > 0 {
		otherCode = "your code differs in " + watch.List(edited)
	}
	if isRecorded && x.NamesInitial && was.Initial != x.Initial {
		otherStart = "it began with other initial_parameters"
	}
	x.Initial = cmp.Or(was.Initial, x.Initial)

	difference := cmp.Or(otherHooks, otherCode, otherStart)
	// The first releases with hooks did not record them either.
	knowsHooks := isRecorded || hooks.Class != ""
	switch {
	case difference == "" || x.Accept:
	case s.isComplete() && knowsHooks:
		return attach.ErrUsage.Errorf("the run in %s has finished as another experiment, so nothing would be trained (%s): "+
			"choose another dir=, give it more rounds, or pass accept_result=True to get the old result", s.dir, difference)
	case otherHooks != "" && isRecorded && !hasFinished(s.dir):
		return attach.ErrUsage.Errorf("the run in %s is another experiment (%s): "+
			"pass the same hooks=, choose another dir=, or pass accept_result=True to continue it with these", s.dir, otherHooks)
	case otherHooks != "" || otherStart != "":
		s.warn(fmt.Sprintf("the run in %s resumes, although %s: for a new experiment, choose another dir=", s.dir, cmp.Or(otherHooks, otherStart)))
	}
	if hasFinished(s.dir) { // Its result stays that of the old experiment until [study.amend].
		return nil
	}
	return s.record()
}
