package worker

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"tributary/internal/base/arguments"
	"tributary/internal/base/shell"
	"tributary/internal/builtin/search"
	"tributary/job"
)

// TrialRunner runs the trials of a search that tunes a user's command. The command is always the runner's own: the
// job's record only says which command the search expects.
type TrialRunner interface {
	// Command returns the program and its arguments.
	Command() []string
	// Run runs one trial and returns its measures by the names that [search.Config.Measured] lists. It returns a
	// [search.Fault] in a [TrialError] if the trial failed; any other error ends the worker.
	Run(ctx context.Context, submission job.SubmissionID, trial *search.Trial) (map[string]float64, error)
}

// TrialError says why a trial of a command failed.
type TrialError struct {
	Fault  search.Fault
	Reason string
}

// Error returns the reason.
func (e *TrialError) Error() string { return e.Reason }

// CheckCommand returns an error unless command, with which a process was started, is the one that the job expects. The
// program may be at another path, or another version of an interpreter. Credentials may differ. Jobs other
// than searches of a command expect none.
func CheckCommand(s *job.Spec, command []string) error {
	want := s.Search.Command
	switch {
	case len(want) == 0 && len(command) == 0:
		return nil
	case len(want) == 0:
		return fmt.Errorf("this job runs no command: leave out -- %s", shell.Join(command))
	case len(command) == 0:
		return fmt.Errorf("this search tunes a command, which runs only where it is typed: add -- %s", arguments.Show(want))
	case !arguments.SameArguments(command, want) || len(want) == 1 && filepath.Base(command[0]) != filepath.Base(want[0]):
		return fmt.Errorf("this search tunes the command %s, and not %s", shell.Join(want), shell.Join(arguments.StoredCommand(command)))
	}
	return nil
}

// useCommand checks the worker's runner against the job, and lets the task's trials use it. runner may be nil.
func (t *Task) useCommand(runner TrialRunner, submission job.SubmissionID) error {
	if runner == nil {
		return CheckCommand(t.Spec, nil)
	}
	t.runCommand = func(ctx context.Context, number int, settings []float32) (map[string]float64, error) {
		c := &t.Spec.Search
		return runner.Run(ctx, submission, &search.Trial{Config: c, Number: number, Seed: c.Seed(t.Spec.Seed, number), Settings: settings})
	}
	return CheckCommand(t.Spec, runner.Command())
}

// cannotRun reports whether err, from a trial, is the fault of this worker and not of the trial's settings.
func cannotRun(s *job.Spec, err error) bool {
	var failed *TrialError
	return err != nil && s.Search.RunsCommand() && !errors.As(err, &failed)
}

// commandFault describes why a trial of a command failed, from its row alone.
func commandFault(c *search.Config, fault search.Fault) string {
	switch fault {
	case search.Hung:
		if c.Timeout > 0 {
			return fmt.Sprintf("the command took more than %v s", c.Timeout)
		}
		return "the command hung without output"
	case search.NoScore:
		name, _ := search.Shown(c.Minimise)
		return fmt.Sprintf("the command did not report every measure: want a line such as %s=0.25, or tributary.report", name)
	case search.Unclear:
		return "it is unclear which number of the output is meant, or whether higher is better: name it with --minimise or --maximise"
	case search.NotFinite:
		return "the command reported a number that is not finite"
	}
	return "the command ended with an error"
}
