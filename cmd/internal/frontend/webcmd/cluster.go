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
	"tributary/job"
	"tributary/watch"
)

// asked implements [web.Cluster] by querying jobs over a connection to the broker.
type asked struct {
	link *cli.Link
	auth authority.Authority

	mu      sync.Mutex
	recs    []*job.Record // the cached records; guarded by mu
	at      time.Time
	pollers map[string]*jobPoller // by job; guarded by mu
}

// jobPoller polls the status of one job. Its mutex admits one caller at a time.
type jobPoller struct {
	sync.Mutex
	*admin.StatusPoller
}

// recordsFor is how long the list of jobs is cached.
const recordsFor = 2 * time.Second

// Records returns the records of the cluster's jobs, which it caches for recordsFor. On an error it also returns the
// previous records.
func (a *asked) Records(ctx context.Context) ([]*job.Record, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.recs != nil && time.Since(a.at) < recordsFor {
		return a.recs, nil
	}
	recs, err := admin.Jobs(ctx, a.auth)
	if err != nil {
		return a.recs, err
	}
	a.recs, a.at = recs, time.Now()
	return recs, nil
}

func (a *asked) pollerOf(ctx context.Context, name string) *jobPoller {
	recs, _ := a.Records(ctx) // After an error the cached records suffice.
	i := slices.IndexFunc(recs, func(r *job.Record) bool { return r.Name == name })
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.pollers[name]
	if e == nil && i >= 0 {
		e = &jobPoller{StatusPoller: follow.NewPoller(a.link, recs[i])}
		a.pollers[name] = e
	}
	return e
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

// Processes implements [web.Cluster]. It lists the members that gossip knows or, without gossip, only the broker.
func (a *asked) Processes(ctx context.Context) []web.Process {
	if a.link.Seen == nil {
		nc := a.link.NATS()
		p := web.Process{Name: "broker", Role: gossip.Broker, Address: comm.Redact(nc.ConnectedUrl()), State: gossip.Alive}
		if !nc.IsConnected() {
			p.State = "silent"
		}
		return []web.Process{p}
	}
	nodes, err := a.link.Seen.Nodes(ctx)
	if err != nil {
		return nil
	}
	var all []web.Process
	for _, n := range nodes {
		all = append(all, web.Process{Name: n.Name, Role: n.Role, Address: n.Addr.String(), State: n.State, Seconds: n.Seconds})
	}
	return all
}
