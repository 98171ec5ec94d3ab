package webcmd

import (
	"context"
	"slices"
	"sync"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cluster/gossip"
	"tributary/cmd/internal/cli"
	"tributary/cmd/internal/follow"
	"tributary/cmd/internal/web"
	"tributary/comm"
	"tributary/job"
	"tributary/watch"
)

// asked is a [web.Cluster]: it asks jobs over a link.
type asked struct {
	link *cli.Link
	auth authority.Authority

	mu   sync.Mutex
	recs []*job.Record // as last read; guarded by mu
	at   time.Time
	eyes map[string]*oneEye // by job; guarded by mu
}

// oneEye watches one job. Its mutex admits one caller at a time.
type oneEye struct {
	sync.Mutex
	*admin.StatusPoller
}

// recordsFor is how old the list of jobs may be.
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
		return a.recs, err // as they were
	}
	a.recs, a.at = recs, time.Now()
	return recs, nil
}

// eyeOn returns what looks at a job; nil if there is none of that name.
func (a *asked) eyeOn(ctx context.Context, name string) *oneEye {
	recs, _ := a.Records(ctx) // those known before do, too
	i := slices.IndexFunc(recs, func(r *job.Record) bool { return r.Name == name })
	a.mu.Lock()
	defer a.mu.Unlock()
	e := a.eyes[name]
	if e == nil && i >= 0 {
		e = &oneEye{StatusPoller: follow.NewPoller(a.link, recs[i])}
		a.eyes[name] = e
	}
	return e
}

// Look returns the status of the named job and, if since is not nil, the job's history after that mark. The history is
// nil if the status is stale or the request fails.
func (a *asked) Look(ctx context.Context, name string, since *watch.Mark) (watch.Status, *watch.News) {
	e := a.eyeOn(ctx, name)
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
		return s, nil // next time
	}
	return s, &news
}

// Processes implements [web.Cluster]: by the gossip or, without it, the broker alone.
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
