package webcmd

import (
	"context"
	"slices"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/gossip"
	"tributary/cmd/internal/frontend/cli"
	"tributary/cmd/internal/frontend/follow"
	"tributary/cmd/internal/frontend/web"
	"tributary/comm"
	"tributary/internal/core/watch"
	"tributary/job"
)

// asked implements [web.Cluster] by querying jobs over a connection to the broker.
type asked struct {
	link  *cli.Link
	auth  authority.Authority
	flags follow.ClusterFlags

	records cached[[]*job.Record]
	placed  cached[placements]

	mu      sync.Mutex
	pollers map[string]*jobPoller // by job; guarded by mu
}

// placements is the result of [follow.Placements].
type placements struct {
	jobs    []follow.PlacedJob
	servers []admin.Server
}

// jobPoller polls the status of one job. Its mutex admits one caller at a time.
type jobPoller struct {
	sync.Mutex
	*admin.StatusPoller
}

const (
	// recordsFor is how long an answer of the store, or its lack, is cached.
	recordsFor = 2 * time.Second
	// storePatience is how long the store has to answer. A page takes a much longer silence for the end of its server.
	storePatience = 2 * time.Second
)

// cached holds the latest answer to a query of the store. The zero value is empty.
type cached[T any] struct {
	mu    sync.Mutex
	value T
	err   error
	at    time.Time
}

// get returns the result of read, which it calls at most once in recordsFor. With an error it returns the previous value.
func (c *cached[T]) get(ctx context.Context, link *cli.Link, read func(context.Context) (T, error)) (T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !link.NATS().IsConnected() {
		return c.value, web.ErrNoBroker
	}
	if time.Since(c.at) >= recordsFor {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storePatience) // Other viewers get this answer, too.
		defer cancel()
		value, err := read(ctx)
		if c.err, c.at = err, time.Now(); err == nil {
			c.value = value
		}
	}
	return c.value, c.err
}

// Records returns the records of the cluster's jobs. On an error it also returns the previous records.
func (a *asked) Records(ctx context.Context) ([]*job.Record, error) {
	return a.records.get(ctx, a.link, func(ctx context.Context) ([]*job.Record, error) { return admin.Jobs(ctx, a.auth) })
}

// pollerOf returns the poller of the named job, or nil if there is no such job.
func (a *asked) pollerOf(ctx context.Context, name string) *jobPoller {
	recs, _ := a.Records(ctx) // After an error the cached records suffice.
	i := slices.IndexFunc(recs, func(r *job.Record) bool { return r.Name == name })
	a.mu.Lock()
	defer a.mu.Unlock()
	if i < 0 {
		delete(a.pollers, name)
	} else if e := a.pollers[name]; e == nil || e.Job.SubmissionID() != recs[i].SubmissionID() {
		a.pollers[name] = &jobPoller{StatusPoller: follow.NewPoller(a.link, recs[i])}
	}
	return a.pollers[name]
}

// Look returns the status of the named job. If the cursor since is not nil, it also returns the curve points and events
// added after that cursor, or nil if the status is stale or the request for them fails.
func (a *asked) Look(ctx context.Context, name string, since *watch.Mark) (watch.Status, *watch.News) {
	e := a.pollerOf(ctx, name)
	if e == nil {
		return watch.Status{Job: name, State: watch.Unknown}, nil
	}
	e.Lock()
	defer e.Unlock()
	s := e.Status(ctx)
	if since == nil || s.Age > recordsFor.Seconds() {
		return s, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	news, err := admin.HistoryOf(ctx, a.link.NATS(), e.Job, *since)
	if err != nil {
		return s, nil // The caller's cursor has not moved, so its next call fetches the missed data.
	}
	return s, &news
}

// Verdict implements [web.Cluster].
func (a *asked) Verdict(s *watch.Status) watch.Verdict {
	a.mu.Lock()
	e := a.pollers[s.Job]
	a.mu.Unlock()
	if e == nil {
		return s.Verdict()
	}
	return a.flags.Complete(s.Verdict(), s, e.Job)
}

// Processes implements [web.Cluster]. It lists what `tributary nodes` does and, without gossip, also the broker.
func (a *asked) Processes(ctx context.Context) (all []web.Process) {
	placed, err := a.placed.get(ctx, a.link, func(ctx context.Context) (p placements, err error) {
		p.jobs, p.servers, err = follow.Placements(ctx, a.auth)
		return p, err
	})
	var nodes []gossip.Node
	if nc := a.link.NATS(); a.link.Seen != nil {
		nodes, _ = a.link.Seen.Nodes(ctx) // After an error the processes are unknown.
	} else if !nc.IsConnected() {
		all = []web.Process{{Name: "broker", Role: gossip.Broker, State: "silent"}}
	} else {
		all = []web.Process{{Name: "broker", Role: gossip.Broker, Address: comm.Redact(nc.ConnectedUrl()), State: gossip.Alive}}
		if err == nil {
			nodes = follow.Leased(ctx, nc, placed.servers, placed.jobs)
		}
	}
	for _, n := range nodes {
		p := web.Process{Name: n.Name, Role: n.Role, State: n.State, Seconds: n.Seconds}
		if n.Addr.IsValid() {
			p.Address = n.Addr.String()
		}
		if i := slices.IndexFunc(placed.servers, func(s admin.Server) bool { return s.Name == n.Name }); i >= 0 {
			p.Remark = follow.Condition(placed.servers[i])
		}
		all = append(all, p)
	}
	return all
}
