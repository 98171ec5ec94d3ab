// Package trials runs the trials of a search as a user's command, and keeps their output and results in a folder.
package trials

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"tributary/checkpoint"
	"tributary/cmd/internal/local/proc"
	"tributary/internal/base/private"
	"tributary/internal/builtin/search"
	"tributary/job"
	"tributary/worker"
)

// Folder is the subfolder of a run that holds the output of its trials.
const Folder = "trials"

// silenceLimit is how long a trial may print nothing before it is killed. It applies if the search sets no timeout.
const silenceLimit = time.Hour

// Runner implements [worker.TrialRunner] with one process group per trial. Workers may share its folder.
type Runner struct {
	command []string
	dir     string

	// Say, if set, is called once, with a description of how a trial's result was parsed from its output.
	Say  func(string)
	said sync.Once
}

// New returns a Runner for command that writes to the folder dir. It returns an error if the program does not exist.
func New(command []string, dir string) (*Runner, error) {
	if _, err := exec.LookPath(command[0]); err != nil {
		return nil, fmt.Errorf("cannot run %s: %w; name a program and its arguments, as in: -- python train.py", command[0], errors.Unwrap(err))
	}
	return &Runner{command: command, dir: dir}, nil
}

// Command returns the program and its arguments.
func (r *Runner) Command() []string { return r.command }

// LogFile returns the file in dir that holds the output of a trial.
func LogFile(dir string, number int) string { return filepath.Join(dir, fmt.Sprintf("%d.log", number)) }

// result is the outcome of a trial. It is saved to a file before the worker pushes it to the servers, so a trial is not
// run again if a crash loses the push.
type result struct {
	// Submission and Values identify the job and the hyperparameters, so that a file left by another job is not reused.
	Submission job.SubmissionID   `json:"submission"`
	Values     []string           `json:"values"`
	Measured   map[string]float64 `json:"measured,omitempty"`
	Fault      search.Fault       `json:"fault,omitempty"`
	Reason     string             `json:"reason,omitempty"`
	Read       string             `json:"read,omitempty"` // tells the user how the result was parsed
	// HeldOut is the name of the validation loss that was read in place of the loss, if any.
	HeldOut string `json:"held_out,omitempty"`
}

// storedResult returns the result of a trial from the folder dir, and reports whether there is one.
func storedResult(dir string, number int) (res result, ok bool) {
	stored, err := os.ReadFile(resultFile(dir, number))
	return res, err == nil && json.Unmarshal(stored, &res) == nil
}

func resultFile(dir string, number int) string {
	return filepath.Join(dir, fmt.Sprintf("%d.json", number))
}

// FirstReading returns a message that tells the user which number the search reads from a trial's output. It looks at
// the first n trials in dir. If none has a parsed result yet, it returns "" or a warning that a trial printed no
// measure. Ambiguous output is an error, because all trials would fail until the user names the measure.
func FirstReading(dir string, n int) (text string, err error) {
	for number := range n {
		switch res, _ := storedResult(dir, number); {
		case res.Read != "":
			return fmt.Sprintf("trial %d: %s", number, res.Read), nil
		case res.Fault == search.Unclear && err == nil:
			err = fmt.Errorf("trial %d: %s (in a new folder, because this search keeps its goal)", number, res.Reason)
		case res.Fault == search.NoScore && text == "":
			text = fmt.Sprintf("warning: trial %d: %s", number, res.Reason)
		}
	}
	return text, err
}

// CheckComparable returns an error if the first n trials in dir were not all read by the same loss. That happens if the
// user has named no goal, and the command validates only with some settings.
func CheckComparable(dir string, n int) error {
	first, heldOut := -1, ""
	for number := range n {
		switch res, ok := storedResult(dir, number); {
		case !ok || res.Fault != search.Fine:
		case first < 0:
			first, heldOut = number, res.HeldOut
		case res.HeldOut != heldOut:
			return fmt.Errorf("trial %d printed %s and trial %d printed %s, which cannot be compared: name the measure in a new search, as in --minimise %s",
				first, cmp.Or(heldOut, "only loss"), number, cmp.Or(res.HeldOut, "only loss"), cmp.Or(heldOut, res.HeldOut))
		}
	}
	return nil
}

// Run returns the stored result of the trial if there is one, and otherwise runs the command.
func (r *Runner) Run(ctx context.Context, submission job.SubmissionID, t *search.Trial) (map[string]float64, error) {
	res, ok := storedResult(r.dir, t.Number)
	if !ok || res.Submission != submission || !slices.Equal(res.Values, t.Environment()) {
		var err error
		if res, err = r.execute(ctx, t); err != nil {
			return nil, fmt.Errorf("trial %d: %w", t.Number, err)
		}
		res.Submission, res.Values = submission, t.Environment()
		stored, err := json.Marshal(res)
		if err == nil {
			err = checkpoint.WriteFile(resultFile(r.dir, t.Number), stored)
		}
		if err != nil {
			return nil, fmt.Errorf("trial %d: %w", t.Number, err)
		}
	}
	if res.Fault != search.Fine {
		return nil, &worker.TrialError{Fault: res.Fault, Reason: res.Reason + "; its output is in " + LogFile(r.dir, t.Number)}
	}
	if r.Say != nil && res.Read != "" {
		r.said.Do(func() { r.Say(fmt.Sprintf("trial %d: %s", t.Number, res.Read)) })
	}
	return res.Measured, nil
}

// execute runs the command to its end. An error means that the trial has no result, because ctx ended or this machine cannot run it.
func (r *Runner) execute(ctx context.Context, t *search.Trial) (result, error) {
	if err := private.MakeDir(r.dir); err != nil {
		return result{}, err
	}
	log, err := os.OpenFile(LogFile(r.dir, t.Number), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return result{}, err
	}
	defer log.Close() // Writes are not buffered, and their errors are returned below.
	group, err := proc.NewProcessGroup()
	if err != nil {
		return result{}, err
	}
	defer group.Kill() // This also ends processes that the command left behind.

	limited, giveUp := context.WithCancel(ctx)
	defer giveUp()
	limit := silenceLimit
	if t.Timeout > 0 {
		limit = time.Duration(t.Timeout * float64(time.Second))
	}
	timer := time.AfterFunc(limit, giveUp)
	defer timer.Stop()
	scores := newScores(t.Config)
	out := &output{to: io.MultiWriter(log, scores), wrote: func() {
		if t.Timeout == 0 {
			timer.Reset(limit)
		}
	}}

	words := t.Arguments(r.command)
	cmd := exec.CommandContext(limited, words[0], words[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = environment(t), out, out
	group.Add(cmd)
	cmd.Cancel, cmd.WaitDelay = group.Terminate, 3*time.Second
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return result{}, err
	}
	err = cmd.Wait()
	switch {
	case out.err != nil:
		return result{}, out.err
	case cmd.ProcessState.Success() && limited.Err() == nil:
		return scores.result(time.Since(began)), nil
	case ctx.Err() != nil:
		return result{}, ctx.Err()
	case limited.Err() != nil:
		return result{Fault: search.Hung, Reason: fmt.Sprintf("the command was stopped after %v", time.Since(began).Round(time.Millisecond))}, nil
	}
	return result{Fault: search.Broken, Reason: fmt.Sprintf("the command ended with %v", err)}, nil
}

// output passes a command's output on, and remembers the first error.
type output struct {
	to    io.Writer
	wrote func()
	err   error
}

// Write implements [io.Writer].
func (o *output) Write(b []byte) (int, error) {
	o.wrote()
	n, err := o.to.Write(b)
	o.err = errors.Join(o.err, err)
	return n, err
}

// environment returns the variables of a trial's process. It leaves out the address and the secrets of the search's cluster.
func environment(t *search.Trial) []string {
	inherited := slices.DeleteFunc(os.Environ(), func(e string) bool {
		name, _, _ := strings.Cut(e, "=")
		return slices.Contains([]string{"TRIBUTARY_NATS", "TRIBUTARY_JOIN", "TRIBUTARY_TOKEN", "TRIBUTARY_CREDS", "TRIBUTARY_JOB", "TRIBUTARY_DIR"}, name)
	})
	return slices.Concat([]string{"PYTHONUNBUFFERED=1"}, inherited, t.Environment())
}
