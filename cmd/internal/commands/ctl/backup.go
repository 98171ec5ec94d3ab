package ctl

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/jobflags"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/job"
)

// BackupCmd is the command `backup`, which saves a job's latest checkpoint as a tar file.
type BackupCmd struct {
	Job string `arg:"" help:"Name of the job, which may be running, or the folder of its run."`
	Out string `short:"o" help:"File to write (default: JOB.tar); - is standard output. tributary run --from resumes it." type:"path" placeholder:"FILE"`
	rundir.OutputFlags
	stepFlag
	follow.ClusterFlags `set:"timeout=30s"`
}

// Run reads the checkpoint's files from the servers and writes the backup.
func (c *BackupCmd) Run(ctx context.Context) error {
	if namesStudy(&c.ClusterFlags, c.Job) {
		return errBackupOfStudy(c.Job)
	}
	at, err := locateCheckpoint(&c.ClusterFlags, &c.Job)
	if err != nil {
		return err
	}
	c.Out = cmp.Or(c.Out, c.Job+".tar")
	if err := rundir.ResolveOutput(&c.Out); err != nil {
		return err
	}
	if err := c.CheckOutputs("-o", nil, rundir.Output{Path: c.Out, Kind: rundir.KindBackup}); err != nil {
		return err
	}
	return c.read(ctx, at, &c.ClusterFlags, c.Job, c)
}

// readStored writes the backup of a job whose cluster works.
func (c *BackupCmd) readStored(ctx, limited context.Context, link *cli.Link, a authority.Authority, rec *job.Record) error {
	stored, err := a.Get(limited, admin.JobKey(c.Job))
	if err != nil {
		return err
	}
	files, err := newCheckpoint(link, rec, c.Timeout)
	if err == nil {
		err = files.Open(ctx, a)
	}
	if err != nil {
		return err
	}
	defer files.Close()
	return c.write(ctx, files, stored.Value)
}

// readSaved writes the backup of a job whose run has ended or is stalled.
func (c *BackupCmd) readSaved(ctx context.Context, saved savedSource) error {
	record, err := saved.Record.Encode()
	if err != nil {
		return err
	}
	files, err := saved.Checkpoint(ctx, newProgressPrinter())
	if err != nil {
		return err
	}
	defer files.Close()
	if saved.mayGoOn { // The folder shows it as a killed run, but a private job may still spend budget.
		files.State.Stopped = false
	}
	return c.write(ctx, files, record)
}

// write saves an open checkpoint and the job's encoded record.
func (c *BackupCmd) write(ctx context.Context, files *admin.Checkpoint, record []byte) error {
	cli.SaveMemory()
	if err := rundir.WriteOutput(c.Out, func(w io.Writer) error { return export.Backup(ctx, files, record, w) }); err != nil {
		return fmt.Errorf("save the backup: %w", err)
	}
	rec := files.Record
	fmt.Fprintf(besides(c.Out), "backup of job %q at %s %d saved in %s\n", rec.Name, jobflags.StepUnit(rec.Spec), files.Step(), c.Out)
	return nil
}
