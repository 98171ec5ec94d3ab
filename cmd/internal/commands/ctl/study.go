package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/sitelink"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/results"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/job/plan"
)

// namesStudy reports whether a command's argument means the folder of a study. Without a slash it could also be a job's
// name, which wins if there is a cluster or a run to ask.
func namesStudy(flags *follow.ClusterFlags, arg string) bool {
	if !rundir.IsStudy(arg) {
		return false
	}
	return localrun.IsPath(arg) || !flags.NamesCluster() && localrun.Find(arg) == nil && !hasDefaultBroker(flags)
}

// explainUnstored improves the error with which the cluster's store has answered for a job, if a study has that name.
func explainUnstored(ctx context.Context, link *cli.Link, name string, err error) error {
	switch {
	case !errors.Is(err, admin.ErrNoJob):
	case rundir.IsStudy(name):
		return fmt.Errorf("the cluster has no job %q: for the study in the folder of that name, write ./%[1]s", name)
	case sitelink.IsServed(ctx, link.NATS(), name):
		return errServed(name)
	}
	return err
}

func errServed(name string) error {
	return fmt.Errorf("the server of job %q is tributary.run_server: run this command on that script's machine, with the run's folder in place of the name", name)
}

// errStudyHasNoCluster is the answer of the commands that cannot work on the study in dir.
func errStudyHasNoCluster(dir string) error {
	return fmt.Errorf("%s holds a study, which its script controls, and this command needs a job of a cluster; "+
		"the commands status, model and web read the folder. %s", dir, rundir.ResumeHint(dir))
}

// takeStudy saves the latest model of the study in dir.
func (c *ModelCmd) takeStudy(dir string) error {
	if rundir.IsFlower(dir) {
		return fmt.Errorf("%s holds a study of a Flower app, and only that app has the model: save it in the ServerApp, for example from the result of strategy.start", dir)
	}
	spec, err := rundir.ReadJob(dir)
	if err != nil {
		return err
	}
	if c.State {
		return fmt.Errorf("the optimizer's state of a study stays in its folder: leave out --state, or resume a copy of %s with more rounds", dir)
	}
	rec := job.NewRecord(spec, nil)
	if rec.PEFT, err = rundir.ReadStudyAdapter(dir); err != nil {
		return err
	}
	if err := cmp.Or(c.resolveOutput(), c.check(rec)); err != nil {
		return err
	}
	pipe, err := plan.CompileAlone(rec)
	if err != nil {
		return err
	}
	var saved rundir.StudyModel
	if c.Best {
		saved, err = rundir.ReadBestModel(dir, pipe.Layout)
	} else {
		saved, err = rundir.ReadStudyModel(dir, pipe.Layout, spec.IsPrivate())
	}
	if err != nil {
		return err
	}
	model := &results.Model{Pipeline: pipe, Params: saved.Params, Step: saved.Round, Privacy: saved.Privacy}
	if err := c.save(model, rec); err != nil {
		return err
	}
	if s, err := readStudy(dir); err == nil && !c.Best && s.State == watch.Running && s.Step > saved.Round {
		cli.Waiting(fmt.Sprintf("the study has completed round %d, and its latest save is from round %d; Ctrl-C in its script saves the rest", s.Step, saved.Round))
	}
	return c.report(model, rec, nil)
}

// stopStudy says how to stop the study in dir, or where it has ended.
func stopStudy(dir string) error {
	s, err := readStudy(dir)
	if err != nil {
		return err
	}
	if s.State == watch.Running {
		return fmt.Errorf("the study in %s ends with its script: press Ctrl-C there, or send the script SIGTERM, which saves the completed rounds. %s", dir, rundir.ResumeHint(dir))
	}
	line := fmt.Sprintf("job %q is %s at round %s", s.Job, s.State, s.progress())
	if s.State != watch.Finished {
		line += ". " + rundir.ResumeHint(dir)
	}
	fmt.Fprintln(cli.Out, line)
	return nil
}

// errBackupOfStudy says how to back up the study in dir.
func errBackupOfStudy(dir string) error {
	how := "copy " + dir
	if rundir.IsFlower(dir) {
		return fmt.Errorf("the backup of a study is a copy of its folder: %s while its command does not run; real sites must copy their --dir at the same time", how)
	}
	if rundir.Locked(dir) {
		how = fmt.Sprintf("end its script with Ctrl-C, copy %s, and run the script again with resume=True", dir)
	}
	return fmt.Errorf("the backup of a study is a copy of its folder: %s; real sites that use client_state() must copy their state= folders at the same time", how)
}
