package launch

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"tributary/cmd/internal/frontend/web"
	"tributary/cmd/internal/frontend/webcmd"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/launcher/recovery"
	"tributary/cmd/internal/local/export"
	"tributary/internal/core/watch"
	"tributary/internal/server/cluster"
	"tributary/internal/server/prom"
	"tributary/job"
)

// pageSource gives the page and the metrics of --web their data. It outlasts the machine's broker and server, so that it
// can show a job that stands. It implements [web.Cluster] and [prom.Source].
type pageSource struct {
	folder   machines.Folder
	absences *recovery.Absences
	live     atomic.Pointer[liveSource] // nil while the launcher waits for the others
}

type liveSource struct {
	web.Cluster
	node *atomic.Pointer[cluster.Node]
}

// startReports reports absent machines, and serves the page if that is wanted, until the caller calls stop.
func (m *listed) startReports() (stop func(), err error) {
	m.page = &pageSource{folder: m.folder, absences: recovery.NewAbsences(m.machine(), m.cmd.Job, m.locks)}
	var page *webcmd.Page
	if m.cmd.Web {
		s := &web.Server{Cluster: m.page, Metrics: prom.Handler(func() prom.Source { return m.page })}
		if page, err = m.cmd.Serve(context.Background(), s, m.cmd.Token, slog.New(slog.DiscardHandler)); err != nil {
			return nil, err
		}
		page.Announce(m.out.say)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { m.page.absences.Run(ctx) })
	running.Go(func() { m.followEndRequests(ctx) })
	return sync.OnceFunc(func() {
		cancel()
		running.Wait()
		if page != nil {
			_ = page.Close() // The page is read-only, so an error loses nothing.
		}
	}), nil
}

// showCluster connects the page to the machine's broker and server.
func (m *listed) showCluster(ctx context.Context) error {
	jobs, err := webcmd.ClusterSource(ctx, m.cluster.link, m.cluster.access)
	if err == nil {
		m.page.live.Store(&liveSource{jobs, &m.node})
	}
	return err
}

// hideCluster disconnects the page from a launch that has ended with err. Unless another launch follows, the viewers first
// get the final status.
func (m *listed) hideCluster(err error) {
	if !errors.Is(err, errReturn) {
		m.stopReports()
	}
	m.page.live.Store(nil)
}

// Records returns the jobs of the store, or those of the folder if the store may not answer.
func (p *pageSource) Records(ctx context.Context) (recs []*job.Record, _ error) {
	if live := p.live.Load(); live != nil && len(p.absences.Latest().Jobs) == 0 {
		return live.Records(ctx)
	}
	for _, name := range p.folder.Jobs() {
		if rec, err := export.JobIn(p.folder.Job(name)); err == nil {
			recs = append(recs, rec)
		}
	}
	return recs, nil
}

// Look returns a job's status with the absent machines.
func (p *pageSource) Look(ctx context.Context, name string, since *watch.Mark) (watch.Status, *watch.News) {
	absence, live := p.absences.Latest(), p.live.Load()
	if s, stands := absence.Status(name); live == nil || stands && s.WaitingFor.Kind == watch.ForBroker {
		return s, nil
	}
	s, news := live.Look(ctx, name, since)
	absence.AddTo(&s)
	return s, news
}

// Verdict implements [web.Cluster].
func (p *pageSource) Verdict(s *watch.Status) watch.Verdict {
	if live := p.live.Load(); live != nil {
		return live.Verdict(s)
	}
	return s.Verdict()
}

// Processes returns the cluster's processes, if they are known.
func (p *pageSource) Processes(ctx context.Context) []web.Process {
	if live := p.live.Load(); live != nil {
		return live.Processes(ctx)
	}
	return nil
}

// Parts returns the jobs of the machine's server.
func (p *pageSource) Parts(ctx context.Context) []cluster.Part {
	if live := p.live.Load(); live != nil {
		return live.node.Load().Parts(ctx)
	}
	return nil
}

// Traffic returns the traffic of the machine's server.
func (p *pageSource) Traffic() cluster.Traffic {
	if live := p.live.Load(); live != nil {
		return live.node.Load().Traffic()
	}
	return cluster.Traffic{}
}

// Machines returns the number of absent machines, and for each job the number of those for which it stands.
func (p *pageSource) Machines() (absent int, needed map[string]int) {
	absence := p.absences.Latest()
	needed = map[string]int{}
	for _, name := range p.folder.Jobs() {
		needed[name] = 0
	}
	for name, j := range absence.Jobs {
		needed[name] = len(j.Wait.Names)
	}
	return len(absence.Machines), needed
}
