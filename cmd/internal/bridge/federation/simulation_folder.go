package federation

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"tributary/cmd/internal/bridge/training"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
	"tributary/internal/sim/federated"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

// runFolder returns the folder of a simulation, which it creates unless the run has begun. For a resumed run it gives
// c the rules and the former defaults of the stored job.
func runFolder(o simulationOptions, c *federated.Custom) (string, error) {
	exists := o.Dir != "" && rundir.Exists(filepath.Join(o.Dir, rundir.JobFile))
	switch {
	case o.Resume && o.Dir == "":
		return "", errors.New("resume=True needs the folder of the run: pass it as dir=")
	case o.Resume && exists:
		return o.Dir, checkResumable(o.Dir, c)
	case exists:
		return "", fmt.Errorf("%s holds an earlier run: choose another dir=, or pass resume=True to continue it or to get its result", o.Dir)
	}
	dir, err := rundir.OutputFlags{}.Create(o.Dir, c.Record.Spec, "")
	if folder := (*rundir.FolderError)(nil); errors.As(err, &folder) {
		folder.Option = "dir="
	}
	if foreign := (*rundir.ExistsError)(nil); errors.As(err, &foreign) {
		foreign.Remedy = "move it away, or choose another dir="
	}
	return dir, err
}

// checkResumable returns an error unless dir holds a simulation of c that has finished or can continue.
func checkResumable(dir string, c *federated.Custom) error {
	spec := c.Record.Spec
	path := filepath.Join(dir, rundir.JobFile)
	file, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	saved := rundir.Exists(filepath.Join(dir, rundir.StateFile))
	stored, err := rundir.ParseJob(file)
	if err != nil && saved && !hasFinished(dir) { // The saved state has the job too, and is compared when it is loaded.
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s is damaged, so choose another dir=: %w", path, err)
	}
	rules, err := rundir.ReadStudyRules(dir)
	if err != nil {
		return err
	}
	was := job.NewRecord(stored, nil)
	if rules.BeganWithFormer() {
		was.Defaults = job.FixedDefaults
	}
	*spec = *c.Record.WithFormerDefaults(was).Spec
	amended, err := c.Amend(was)
	if err != nil {
		return fmt.Errorf("the run in %s cannot take this change: %w", dir, err)
	}
	differences, err := differingFields(amended, spec)
	if err != nil {
		return err
	}
	if differences != "" {
		return fmt.Errorf("the run in %s has other settings: %s; use the same ones, or choose another dir=", dir, differences)
	}
	if end := rundir.ReadSummary(dir); end.State == watch.Finished && spec.StepCount() > end.Steps && !(saved && end.Extensible) {
		why := "its file " + rundir.StateFile + " is missing"
		if !end.Extensible {
			why = "it has finished under release 0.7.0 or earlier, which did not keep the final state"
		}
		return fmt.Errorf("the run in %s cannot get more rounds, because %s: start a run in another dir= from its model, with model={\"init\": %q}",
			dir, why, filepath.Join(dir, rundir.ModelFile))
	}
	rounds, err := os.Stat(filepath.Join(dir, watch.RoundsFile))
	if begun := err == nil && rounds.Size() > 0; begun && !saved && !hasFinished(dir) {
		return fmt.Errorf("the run in %s has neither its result nor %s, so it cannot continue: choose another dir=", dir, rundir.StateFile)
	}
	return nil
}

// differingFields lists the fields in which spec differs from the job of a run's folder. It returns "" for the same job.
func differingFields(was *job.Record, spec *job.Spec) (string, error) {
	file, err := jobfile.Marshal(spec) // Both jobs then have passed through a file.
	if err != nil {
		return "", err
	}
	if spec, err = rundir.ParseJob(file); err != nil {
		return "", err
	}
	now := job.NewRecord(spec, nil)
	if now.Same(was) {
		return "", nil
	}
	return training.Differences(was, now)
}

func hasFinished(dir string) bool { return rundir.ReadSummary(dir).State == watch.Finished }

// finishedModel returns the parameters of the finished run of rec in dir, and their digest.
func finishedModel(dir string, rec *job.Record) (params []float32, digest string, err error) {
	pipe, err := plan.CompileAlone(rec)
	if err != nil {
		return nil, "", err
	}
	model, err := rundir.ReadStudyModel(dir, pipe.Layout, rec.Spec.IsPrivate())
	return model.Params, rundir.ReadSummary(dir).Digest, err
}
