package launch

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"tributary/cmd/internal/bridge/training"
	"tributary/cmd/internal/local/rundir"
)

// A launch has completed when its jobs have finished, and its scripts have saved the result. This file keeps a later
// launch from taking that result for its own. Only a script can tell whether it asks for more steps, so the launcher
// starts its scripts, and python/tributary/_launch/reruns.py ends them.

// completedJob is what the scripts learn about a job that an earlier launch has completed.
type completedJob struct {
	Submission string `json:"submission"`
	Steps      uint64 `json:"steps"`
	Same       bool   `json:"same"`        // This command has trained it.
	SameScript bool   `json:"same_script"` // Its script has, perhaps with other arguments.
	Refusal    string `json:"refusal"`     // why the launcher does not train again by itself, or ""
}

func shortDigest(x any) string { return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q", x))) }

func (c *Cmd) scriptDigest() string {
	return shortDigest(strings.Join(c.Script[:min(1, len(c.Script))], ""))
}

// findCompleted sets l.completed. It is called once, before any script starts, so no restart finds its own launch there.
func (l *launcher) findCompleted(ctx context.Context) {
	l.storePostponed(ctx)
	c := l.cmd
	if c.AcceptResult {
		return
	}
	found := map[string]completedJob{}
	for _, j := range l.endings(ctx) {
		e, spec := j.ending, j.rec.Spec
		same := slices.Contains(e.Commands, shortDigest(c.Script))
		isPart := c.joins() && (c.Machines != "" || max(c.Ranks, spec.RankCount()) > c.localRanks())
		switch {
		case !j.state.Finished || !e.Saved || e.Steps != spec.StepCount():
		case c.UntilFinished && same:
		case isPart && !slices.Contains(e.Machines, shortDigest(c.machineName())): // It may be late.
		default:
			found[j.rec.Name] = completedJob{Submission: training.SubmissionText(uint64(j.rec.SubmissionID())), Steps: e.Steps,
				Same: same, SameScript: slices.Contains(e.Commands, c.scriptDigest()), Refusal: c.whyNotAgain(spec.IsPrivate())}
		}
	}
	if len(found) > 0 {
		text, _ := json.Marshal(found) // Strings and numbers always encode.
		l.completed = string(text)
	}
}

// schedulerVariables are set by schedulers, which repeat a command without a user's decision.
var schedulerVariables = []string{"SLURM_JOB_ID", "KUBERNETES_SERVICE_HOST", "PBS_JOBID", "LSB_JOBID", "AWS_BATCH_JOB_ID", "SKYPILOT_TASK_ID"}

// whyNotAgain returns the reason why the launcher does not move a completed run aside, or "".
func (c *Cmd) whyNotAgain(private bool) string {
	switch {
	case private:
		return "a second training would spend its privacy budget again"
	case c.joins() || c.list != nil || c.Host != "":
		return "a job on several machines does not start over by itself"
	case c.From != "":
		return "--from would restore it again"
	}
	if i := slices.IndexFunc(schedulerVariables, func(name string) bool { return os.Getenv(name) != "" }); i >= 0 {
		return "a scheduler may have repeated this command (" + schedulerVariables[i] + " is set)"
	}
	if _, others := c.folder().JobsOf(c.Job); len(others) > 0 {
		return "its folder also has " + jobList(others)
	}
	return ""
}

// noteCompleted is called when the scripts have succeeded, and records that. othersSucceeded says that this is known of
// all other launchers too.
func (l *launcher) noteCompleted(othersSucceeded bool) error {
	used := l.uses.all()
	if l.cluster.auth == nil || len(used) == 0 {
		return nil
	}
	done := completion{Jobs: map[string]bool{}, Saved: true, Machine: shortDigest(l.cmd.machineName()),
		Commands: []string{l.cmd.scriptDigest(), shortDigest(l.cmd.Script)}}
	for name, x := range used {
		done.Jobs[name] = x.trained
		// A job that no script leads, as under DiLoCo, has no last save.
		isSaved := l.saves.ownPart(name).phase == saved || !slices.ContainsFunc(l.saves.reports(name), func(r saveReport) bool { return r.Led })
		done.Saved = done.Saved && (othersSucceeded || isSaved)
	}
	if l.storeCompletion(context.Background(), done) != nil {
		return l.cmd.postpone(done)
	}
	return nil
}

// storeCompletion stores that a launch has completed, unless one of its jobs is unfinished.
func (l *launcher) storeCompletion(ctx context.Context, done completion) error {
	ctx, cancel := context.WithTimeout(ctx, endingPatience)
	defer cancel()
	used := map[string]use{}
	for name := range done.Jobs {
		used[name] = use{}
	}
	jobs, err := l.usedJobs(ctx, used)
	if slices.ContainsFunc(jobs, func(j storedJob) bool { return !j.state.Finished }) {
		return nil
	}
	for _, j := range jobs {
		err = errors.Join(err, l.changeEnding(ctx, j.rec, func(e *ending) {
			e.Saved = e.Saved || done.Saved
			e.Machines = withLatest(e.Machines, done.Machine)
			for _, command := range done.Commands {
				if done.Jobs[j.rec.Name] {
					e.Commands = withLatest(e.Commands, command)
				}
			}
		}))
	}
	return err
}

// errTrainsAgain ends the scripts that have found a completed job.
var errTrainsAgain = errors.New("the script trains a completed job again")

// moveAside moves the cluster in the locked folder to a new folder within it.
func (l *launcher) moveAside(job string) error {
	dir := l.cmd.Dir
	var aside string
	for n := 1; n == 1 || rundir.Exists(aside); n++ {
		aside = filepath.Join(dir, fmt.Sprint("earlier-", n))
	}
	err := os.Mkdir(aside, 0o700)
	if err == nil {
		err = os.Rename(filepath.Join(dir, clusterDir), filepath.Join(aside, clusterDir))
	}
	if err != nil {
		return fmt.Errorf("move the finished run aside: %w; --fresh deletes it instead", err)
	}
	l.out.say("job %q had finished, so the script starts over; the earlier run is now in %s, until you delete it", job, aside)
	return nil
}
