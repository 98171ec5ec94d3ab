package ctl

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/internal/core/watch"
	"tributary/job"
)

// stepFlag lets the user accept an older checkpoint.
type stepFlag struct {
	Step *uint64 `help:"Take the older checkpoint of this step from the run's folder. The command names it if a stalled job's latest one cannot be read." placeholder:"STEP" env:"-"`
}

// savedSource is a checkpoint that a command reads without the store.
type savedSource struct {
	*localrun.SavedJob
	mayGoOn bool // The job's run has not ended, and the job was not stopped.
	link    *cli.Link
}

// locateCheckpoint is [locate] for a command that saves a checkpoint.
func locateCheckpoint(flags *follow.ClusterFlags, job *string) (location, error) {
	if run, name := onReplacement(flags, *job); run != nil {
		return location{}, fmt.Errorf("this machine waits to join the run, and has no files of job %q: %s", name, tryAnother(name))
	}
	return locate(flags, query{job: job})
}

func tryAnother(job string) string {
	return "try another machine of the run, or see tributary status " + job
}

// checkpointReader is a command that saves a checkpoint.
type checkpointReader interface {
	// readSaved is called if the job's run has ended or is stalled.
	readSaved(ctx context.Context, saved savedSource) error
	// readStored is called otherwise. The context limited ends after --timeout.
	readStored(ctx, limited context.Context, link *cli.Link, a authority.Authority, rec *job.Record) error
}

// read passes the named job to one of the command's methods.
func (f stepFlag) read(ctx context.Context, at location, flags *follow.ClusterFlags, name string, command checkpointReader) error {
	if _, stands := at.absence(flags).Status(name); !stands && f.Step == nil && at.ended == nil {
		asking := at.untilStoreIsLost(ctx, flags, name)
		defer asking.end()
		err := flags.WithCluster(asking, func(limited context.Context, link *cli.Link, a authority.Authority) error {
			rec, err := follow.LoadJob(limited, a, name)
			if err != nil {
				return explainUnstored(asking, link, name, err)
			}
			if !asking.answered() {
				return asking.Err()
			}
			return command.readStored(ctx, limited, link, a, rec)
		})
		if !asking.isLost() {
			return err
		}
	}
	saved, err := f.openSaved(ctx, at, flags, name)
	if err != nil {
		return err
	}
	if saved.link != nil {
		defer saved.link.Close() // It only reads.
	}
	return command.readSaved(ctx, saved)
}

// openSaved opens a job without the store.
func (f stepFlag) openSaved(ctx context.Context, at location, flags *follow.ClusterFlags, job string) (s savedSource, err error) {
	absence := at.absence(flags)
	reported, stands := absence.Status(job)
	run := at.folder(flags)
	switch {
	case run == nil:
		return s, errors.New("--step reads the folder of a run: name that folder, or leave the flag out for the latest checkpoint")
	case !stands && f.Step == nil && at.ended != nil:
		s.SavedJob, err = run.Open(ctx, job)
		return s, err
	}
	s.mayGoOn = stands && reported.State != watch.Stopped || !stands && at.ended == nil
	h, err := run.History(job)
	if err != nil {
		return s, err
	}
	wanted := h.Step()
	if f.Step != nil {
		wanted = *f.Step
	}
	own, _ := run.Open(ctx, job) // Without it, the error below says that the folder has no checkpoint.
	if own != nil && own.Step() > 0 && (own.Step() == wanted || f.Step == nil && own.Step() > wanted) {
		s.SavedJob = own
		return s, nil
	}
	if wanted == h.Step() && absence.Brokers != nil && s.openOnServers(ctx, flags.Broker, run, h, absence) == nil {
		return s, nil
	}
	return s, unreadable(h, wanted, own, reported)
}

// openOnServers opens the latest checkpoint on the servers that a stalled job has left.
func (s *savedSource) openOnServers(ctx context.Context, access cli.Broker, run *localrun.Run, h *localrun.History, left localrun.Absence) error {
	access.NATS, access.Wait = strings.Join(left.Brokers, ","), 2*time.Second
	link, err := access.Connect(ctx, "tributary command", cli.Log{Level: "error"}.New())
	if err != nil {
		return err
	}
	if s.SavedJob, err = run.OpenOnServers(ctx, h, left.Servers, admin.NATSRequester(link.NATS())); err != nil {
		return errors.Join(err, link.Close())
	}
	s.link = link
	return nil
}

// unreadable returns the error for a checkpoint that is not there. own is what the folder has, or nil.
func unreadable(h *localrun.History, wanted uint64, own *localrun.SavedJob, reported watch.Status) error {
	name := h.Record.Name
	text := fmt.Sprintf("this machine has no complete checkpoint of job %q at step %d", name, wanted)
	switch {
	case h.Step() == 0:
		return fmt.Errorf("job %q has no checkpoint yet: see tributary status %[1]s", name)
	case wanted == h.Step() && reported.AbsentMachines != nil:
		text = fmt.Sprintf("job %q is stalled, and its checkpoint at step %d cannot be read without %s", name, wanted, watch.List(reported.AbsentMachines))
	}
	if own == nil || own.Step() == 0 {
		return fmt.Errorf("%s: %s", text, tryAnother(name))
	}
	return fmt.Errorf("%s: for the one that this machine has, add --step %d", text, own.Step())
}
