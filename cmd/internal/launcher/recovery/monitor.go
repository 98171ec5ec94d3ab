package recovery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tributary/cluster/admin"
	"tributary/cmd/internal/launcher/localrun"
	"tributary/cmd/internal/launcher/machines"
	"tributary/cmd/internal/local/export"
	"tributary/internal/base/wake"
	"tributary/internal/core/watch"
	"tributary/job"
)

// Monitor tells the launchers the facts about the jobs from which they decide together to give up a launch that cannot
// continue: whether a job is private, whether it waits for lost parts, and whether it has made a step. Only one
// goroutine may use it.
type Monitor struct {
	m      Machine
	labels map[string]time.Time     // by job, the time of the record that was last read from the folder
	latest map[string]*watch.Status // by job
	lacks  map[string]bool          // the jobs that wait for parts which no server has
	since  time.Time                // when no launcher last reported such a job
}

// NewMonitor returns a Monitor that has already looked for private jobs in the folder.
func NewMonitor(m Machine) *Monitor {
	o := &Monitor{m: m, labels: map[string]time.Time{}, latest: map[string]*watch.Status{}, lacks: map[string]bool{}, since: time.Now()}
	o.notePrivateJobs()
	return o
}

// Observer is called with the status of a job, or with nil if its coordinator has not answered.
type Observer func(ctx context.Context, rec *job.Record, s *watch.Status)

// Run looks at the jobs every second until ctx ends. Only the first machine that stays asks for their status, and passes
// it to observe.
func (o *Monitor) Run(ctx context.Context, c Cluster, observe Observer) {
	for admin.Sleep(ctx, wake.Align(time.Second)) {
		o.notePrivateJobs()
		if !o.m.view().Any(lacksParts) {
			o.since = time.Now()
		}
		switch s := o.m.status(); {
		case s.Duty != machines.Work || s.View.Any(machines.State.Ends):
		case s.View.First(machines.State.Stays) != o.m.Place:
			clear(o.latest)
			clear(o.lacks)
			o.m.shareLack(false, machines.Setback{})
		default:
			o.askAll(ctx, c, observe)
		}
	}
}

func (o *Monitor) askAll(ctx context.Context, c Cluster, observe Observer) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	recs, err := admin.Jobs(ctx, c.Store)
	if err != nil { // The next turn tries again.
		return
	}
	if own := o.m.state(); len(recs) > 0 && own.KnownRun != own.Plan.Run {
		o.m.Peers.Tell(machines.JobFound())
	}
	for _, rec := range recs {
		observe(ctx, rec, o.ask(ctx, c, rec))
	}
	lacking := slices.DeleteFunc(recs, func(rec *job.Record) bool { return !o.lacks[rec.Name] })
	setback, err := o.greatestSetback(ctx, c, lacking)
	if err != nil { // A server has not answered.
		setback = o.m.state().Setback
	}
	o.m.shareLack(len(lacking) > 0, setback)
}

// greatestSetback returns the greatest setback of the unfinished jobs, or the zero value if one cannot be restored.
func (o *Monitor) greatestSetback(ctx context.Context, c Cluster, recs []*job.Record) (greatest machines.Setback, _ error) {
	for _, rec := range recs {
		j, err := localrun.ReadHistory(ctx, c.Store, rec)
		if err != nil {
			return greatest, err
		}
		if j.State.Finished {
			continue
		}
		s, err := o.m.setbackOf(ctx, c, j)
		if s.Job == "" {
			return s, err
		}
		if s.Took >= greatest.Took {
			greatest = s
			greatest.Due = time.Since(o.since) >= s.Wait()
		}
	}
	return greatest, nil
}

// ask returns a job's status, or nil. What it cannot find out stays as it was.
func (o *Monitor) ask(ctx context.Context, c Cluster, rec *job.Record) *watch.Status {
	s, err := c.Servers.Status(ctx, rec)
	if err != nil {
		return nil
	}
	if lacks, err := c.waitsForParts(ctx, rec, &s); err == nil {
		o.lacks[rec.Name] = lacks
	}
	o.noteAdvance(o.latest[rec.Name], &s)
	o.latest[rec.Name] = &s
	return &s
}

// waitsForParts reports whether a job with status s cannot load its checkpoint, because no server has some part of it.
func (c Cluster) waitsForParts(ctx context.Context, rec *job.Record, s *watch.Status) (bool, error) {
	if w := s.WaitingFor; w == nil || w.Kind != watch.ForCheckpoint || w.Progressing() || s.Unsaved > 0 {
		return false, nil
	}
	j, err := localrun.ReadHistory(ctx, c.Store, rec)
	if err != nil {
		return false, err
	}
	return c.lacksParts(ctx, j, j.State.Newest())
}

// noteAdvance tells the other launchers when a job has made its first step in this launch. was may be nil.
func (o *Monitor) noteAdvance(was, is *watch.Status) {
	advanced := is.Step > is.Checkpoint || was != nil && was.State == watch.Running && is.Step > was.Step
	if advanced && is.State == watch.Running && !o.lacks[is.Job] && !o.m.state().Advanced {
		o.m.Peers.Tell(machines.ProgressChanged(func(p *machines.Progress) { p.Advanced = true }))
	}
}

// notePrivateJobs keeps the launchers from giving up a store by themselves once a job is private. The lost brokers may
// only be cut off, and two stores would spend the budget twice.
func (o *Monitor) notePrivateJobs() {
	if !o.m.state().Recovers {
		return
	}
	folder := o.m.Folder
	for _, name := range folder.Jobs() {
		info, err := os.Stat(filepath.Join(folder.Job(name), export.LabelFile))
		if err != nil || info.ModTime().Equal(o.labels[name]) {
			continue
		}
		rec, err := export.JobIn(folder.Job(name))
		if err != nil {
			continue // The server reports that.
		}
		o.labels[name] = info.ModTime()
		if rec.Spec.IsPrivate() {
			o.m.Peers.Tell(machines.PrivateJobFound())
		}
	}
}

// Advice returns the end of a line about the wait of a job. It is "" unless the job waits for lost parts, and a machine
// has a local backup of it.
func (o *Monitor) Advice(job string) string {
	v := o.m.view()
	backups := v.LocalBackups(job)
	if !o.lacks[job] || backups == nil {
		return ""
	}
	how := "replace or drop the lost machines, end all launchers, and start them again"
	if v[o.m.Place].Recovers {
		how = "replace the lost machines"
	}
	return fmt.Sprintf("; if those files are lost, %s: the job then goes back, at most to the local backup of step %d on %s",
		how, backups[0].Step, backups[0].Host)
}
