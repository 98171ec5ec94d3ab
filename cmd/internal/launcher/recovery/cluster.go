package recovery

import (
	"context"
	"errors"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/job"
)

// Cluster is the store and the servers of a run.
type Cluster struct {
	Store   authority.Authority
	Servers Servers
}

// Servers sends requests to the servers of a run.
type Servers interface {
	// Ask is an [admin.Requester].
	Ask(ctx context.Context, server, what string, req []byte, out any) error
	// Received is [admin.Checkpoint.Received].
	Received() uint64
	// Status is [admin.StatusOf].
	Status(ctx context.Context, rec *job.Record) (watch.Status, error)
	// Resume is [admin.ResumeOn] with the job's present shards.
	Resume(ctx context.Context, rec *job.Record, from string) error
	// Purge is [admin.Purge].
	Purge(ctx context.Context, servers []string, job string) error
}

// ClusterAt returns the cluster that a link reaches.
func ClusterAt(link *cli.Link, store authority.Authority) Cluster {
	return Cluster{Store: store, Servers: linkedServers{link}}
}

// linkedServers implements [Servers] over NATS.
type linkedServers struct{ link *cli.Link }

func (s linkedServers) Ask(ctx context.Context, server, what string, req []byte, out any) error {
	return admin.Ask(ctx, s.link.NATS(), server, what, req, out)
}

func (s linkedServers) Received() uint64 { return comm.Received(s.link.Control) }

func (s linkedServers) Status(ctx context.Context, rec *job.Record) (watch.Status, error) {
	return admin.StatusOf(ctx, s.link.NATS(), rec)
}

func (s linkedServers) Resume(ctx context.Context, rec *job.Record, from string) error {
	_, err := admin.ResumeOn(ctx, s.link.NATS(), rec, 0, from)
	return err
}

func (s linkedServers) Purge(ctx context.Context, servers []string, job string) error {
	return admin.Purge(ctx, s.link.NATS(), servers, job)
}

// jobs reads all jobs from the store. A coordinator that has just started may know less.
func (c Cluster) jobs(ctx context.Context) ([]*localrun.History, error) {
	recs, err := admin.Jobs(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	all := make([]*localrun.History, len(recs))
	for i, rec := range recs {
		if all[i], err = localrun.ReadHistory(ctx, c.Store, rec); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// job reads the named job. It returns nil if the store has none.
func (c Cluster) job(ctx context.Context, name string) (*localrun.History, error) {
	all, err := c.jobs(ctx)
	for _, j := range all {
		if j.Record.Name == name {
			return j, nil
		}
	}
	return nil, err
}

// resume resumes a job as [Servers.Resume] does, once its coordinator knows all decisions in j.
func (c Cluster) resume(ctx context.Context, j *localrun.History, from string) error {
	s, err := c.Servers.Status(ctx, j.Record)
	for (err != nil || s.Decisions < j.State.N) && admin.Sleep(ctx, retryEvery) {
		s, err = c.Servers.Status(ctx, j.Record)
	}
	return c.Servers.Resume(ctx, j.Record, from)
}

// withdraw removes a job from the store, if it is there, and marks it as lost so that it can be restored.
func withdraw(ctx context.Context, store authority.Authority, name string) error {
	entry, err := store.Get(ctx, admin.JobKey(name))
	if errors.Is(err, authority.ErrNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	decided, err := admin.ReadDecided(ctx, store, name, ledger.State{})
	if err != nil {
		return err
	}
	return admin.HaltOutdated(ctx, store, entry, decided, admin.LostJob{})
}
