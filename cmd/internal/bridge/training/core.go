package training

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/job"
	"tributary/job/plan"
)

// Core is what all operations of a session share: the connections to the parent and to the cluster, and the parent's name.
type Core struct {
	Options
	Conn    *attach.Conn
	Monitor *attach.Monitor
	Name    string // the parent's name as a worker or a client; empty until it joins a job

	missingLoss missingLoss
}

// NeedsCluster is the [attach.Guard] of an operation that needs a connection to the broker.
func (c *Core) NeedsCluster(op string) error {
	if c.Offline {
		return attach.ErrUsage.Errorf("%q needs a cluster, and this process only simulates", op)
	}
	return nil
}

// NeedsAdmin returns the guard of an operation that needs an administrator's credentials. Its error names the action.
func (c *Core) NeedsAdmin(action string) attach.Guard {
	return func(op string) error { return cmp.Or(c.NeedsCluster(op), c.checkAdmin(action)) }
}

func (c *Core) checkAdmin(action string) error {
	if c.WorkerFile != nil {
		return attach.ErrUsage.Wrap(c.WorkerFile.Refuse(action))
	}
	return nil
}

// NoteJoined tells the launcher that the parent has come to a job.
func (c *Core) NoteJoined(rec *job.Record) { c.Monitor.NoteJoined(rec, c.Name, c.StepLimit(rec.Spec)) }

// await waits until another process has created the job, and returns the job's compiled pipeline.
func (c *Core) await(ctx context.Context, name string) (*plan.Pipeline, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Patience)
	defer cancel()
	for told := false; ; told = true {
		rec, err := c.readRecord(ctx, name)
		if err == nil {
			return plan.Compile(rec)
		}
		if !errors.Is(err, admin.ErrNoJob) {
			return nil, err
		}
		if !told {
			c.Conn.Waiting(fmt.Sprintf("waiting for job %q to be created", name))
		}
		if !admin.Sleep(ctx, 200*time.Millisecond) {
			return nil, err
		}
	}
}

// DownloadTime returns the time limit for downloading a model. It allows for servers that are restarting, and for a
// link of 1 Mbit/s.
func (c *Core) DownloadTime(params int) time.Duration {
	return max(c.Patience, time.Minute) + time.Duration(params)*32*time.Microsecond
}
