package training

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
	"tributary/job"
)

// WorkerFile describes a credentials file that allows only the NATS subjects of a worker. A process with such a file
// can neither use the coordination store nor send control requests to servers.
type WorkerFile struct {
	Name string // the only worker name that the file allows; "" if a pool of workers shares the file
	// Check returns an error unless the file allows this worker in this job.
	Check func(job, worker string) error
	// Refuse returns the error for an action that needs an administrator's file.
	Refuse func(action string) error
}

// Reader returns a client for reading jobs. It uses the joined worker's name, or else the name in the credentials file.
func (c *Core) Reader() client.Reader {
	r := client.Reader{Data: c.Data, Control: c.Control, Name: c.Name}
	if c.WorkerFile != nil {
		r.Name = cmp.Or(r.Name, c.WorkerFile.Name)
	}
	return r
}

// askCoordinator gets a job's record from its coordinator, because a worker's credentials cannot read the store. They
// cannot create the job either, so it waits for the job. worker is the name under which to join, or "" to only read.
func (c *Core) askCoordinator(ctx context.Context, name, worker string) (*job.Record, error) {
	r := c.Reader()
	r.Name = cmp.Or(worker, r.Name)
	if err := c.WorkerFile.Check(name, r.Name); err != nil {
		return nil, attach.ErrUsage.Wrap(err)
	}
	const advice = "a worker's file cannot create a job: check its name, or start it with an administrator's file"
	limited, cancel := context.WithTimeout(ctx, c.Patience)
	defer cancel()
	defer time.AfterFunc(time.Second, func() { c.Conn.Waiting(fmt.Sprintf("waiting for job %q; %s", name, advice)) }).Stop()
	rec, err := r.Record(limited, name)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("job %q did not answer within %v; %s", name, c.Patience, advice)
	}
	return rec, err
}

// readRecord returns the record of a job, from the store if the credentials allow that.
func (c *Core) readRecord(ctx context.Context, name string) (*job.Record, error) {
	if c.WorkerFile != nil {
		return c.askCoordinator(ctx, name, "")
	}
	auth, err := c.Authority(ctx)
	if err != nil {
		return nil, err
	}
	return admin.Job(ctx, auth, name)
}
