package web

import (
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.yaml.in/yaml/v3"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/table"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

// run holds the known state of one run, from its local files, if any, and from querying the job while it is live. It is
// refreshed only while it has viewers.
type run struct {
	id     string
	folder *folder // nil for a job of the cluster that has no local folder
	job    string
	server *Server
	users  int // guarded by the server's mu

	mu         sync.Mutex // guards the fields below, and is held while reading files and querying the job
	read       time.Time  // the time of the latest refresh
	spec       *job.Spec  // empty while the job is unknown
	unread     error      // why the cluster's jobs cannot be listed
	parameters int        // 0 if unknown
	live       Cluster    // the cluster that runs the job; nil unless the job is known to run
	hangUp     func()     // disconnects from that cluster; may be nil
	sought     time.Time  // the time of the latest attempt to connect to the run's cluster
	source     uint64     // ID of history; changing it makes viewers receive all curves again
	history    watch.History
	mark       watch.Mark // cursor: how much of the running job's curves and events has been fetched
	metrics    tail
	events     tail
	rounds     rounds
	end        end
	sites      rundir.SiteStatus
	jobFiles   fileCache[*job.Spec]
	over       bool // The web server is stopping because this run has ended.
	status     watch.Status
}

func newRun(s *Server, f *folder, name string) *run {
	r := &run{server: s, folder: f, job: name, spec: &job.Spec{}, source: rand.Uint64(), metrics: tail{name: rundir.MetricsFile}, events: tail{name: watch.EventsFile},
		rounds: rounds{tail: tail{name: rundir.RoundsFile}}}
	if f == nil {
		r.live = s.Cluster
	}
	return r
}

// fresh is how long a run's data is reused before it is read again, so that all viewers share one refresh.
const fresh = 300 * time.Millisecond

// look refreshes the run from its files and its job, unless it has just been refreshed. If brief is true, it skips the
// curves. If last is true, the web server is stopping, so the run in [Server.Home] is marked as ended.
func (r *run) look(ctx context.Context, brief, last bool) {
	last = last && r.folder != nil && r.server.isHome(r.folder)
	r.mu.Lock()
	defer r.mu.Unlock()
	if last == r.over && time.Since(r.read) < fresh {
		return
	}
	r.over = last
	if r.folder != nil {
		r.readFolder(brief)
	}
	if r.live != nil {
		r.ask(ctx, brief)
	} else {
		r.status = r.left()
	}
	if r.spec.IsFederated() && !r.spec.Draws() && r.rounds.size == 0 && !brief {
		r.rounds.countAll(r.spec.Federated.Clients, r.status.Step)
	}
	r.read = time.Now()
}

func (r *run) readFolder(brief bool) {
	if r.live == nil { // A resume may change the job.
		r.spec = cmp.Or(r.jobFiles.get(r.folder, r.folder.jobSource(), func() *job.Spec { return readSpec(r.folder) }), r.spec)
		r.jobFiles.dropUnused()
		r.job = cmp.Or(r.spec.Name, r.job)
	}
	r.end = r.folder.end(r.over)
	r.sites = r.folder.sites(r.end.live)
	switch {
	case !r.end.live:
		r.closeLocked()
	case r.live == nil && r.server.Dial != nil && time.Since(r.sought) > time.Second:
		r.sought = time.Now()
		r.live, r.hangUp = r.server.Dial(r.folder.at())
	}
	if !brief && r.readHistory() {
		r.forget()
		r.readHistory()
	}
}

// readHistory reads the new lines of the run's files. It reports whether a file has been replaced or truncated.
func (r *run) readHistory() (anew bool) {
	if r.metrics.read(r.folder, r.measured) {
		return true
	}
	r.events.read(r.folder, func(line []byte) {
		var e watch.Event
		if json.Unmarshal(line, &e) == nil {
			r.history.Note(e)
		}
	})
	return r.rounds.read(r.folder, r.spec, &r.history)
}

func (r *run) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closeLocked()
}

func (r *run) closeLocked() {
	if r.hangUp != nil {
		r.hangUp()
	}
	r.live, r.hangUp = nil, nil
}

// mainMeasure returns the metric that the page plots, normally the first of the job's metrics. If the run's summary
// lists accuracy first, it returns accuracy: runs written by earlier releases have no curve of another metric.
func (r *run) mainMeasure() measure.Measure {
	all, ended := r.spec.Measures(), r.end.AllMeasures()
	if len(ended) > 0 && ended[0].Measure == measure.Accuracy && slices.Contains(all, measure.Accuracy) {
		return measure.Accuracy
	}
	return all[0]
}

func (r *run) measured(line []byte) {
	if m, ok := parseMetric(line, r.mainMeasure().Name); ok {
		r.history.Add(m.Name, m.Timeline, m.Step, m.Seconds, m.Value)
	}
}

// forget discards the run's history and read positions, because its files have been replaced.
func (r *run) forget() {
	r.source++
	r.history = watch.History{}
	r.metrics, r.events, r.rounds = tail{name: rundir.MetricsFile}, tail{name: watch.EventsFile}, rounds{tail: tail{name: rundir.RoundsFile}}
}

// ask queries the running job for its status. It also fetches the job's curves, unless the run has them in local files.
func (r *run) ask(ctx context.Context, brief bool) {
	var recs []*job.Record
	recs, r.unread = r.live.Records(ctx)
	if i := slices.IndexFunc(recs, func(rec *job.Record) bool { return rec.Name == r.job }); i >= 0 {
		r.spec, r.parameters = recs[i].Spec, count(recs[i])
	}
	var since *watch.Mark
	if r.folder == nil && !brief {
		since = &r.mark
	}
	status, news := r.live.Look(ctx, r.job, since)
	r.status = status
	if since != nil && news != nil {
		if news.Whole {
			r.source++
			r.history, r.rounds = watch.History{}, rounds{}
		}
		r.history.Take(news)
		for _, c := range news.Rounds {
			r.rounds.add(c, r.spec.Federated.Clients)
		}
		r.mark = news.Next
	}
}

// left returns the run's status according to its files alone.
func (r *run) left() watch.Status {
	s := watch.Status{Job: cmp.Or(r.end.Job, r.job), State: r.end.State, Step: r.end.Step, Steps: max(r.spec.StepCount(), r.end.Steps),
		Accuracy: r.end.Value(measure.Accuracy), Measures: r.end.AllMeasures(), Privacy: r.end.Privacy, WaitingFor: r.sites.Wait(time.Now())}
	s.Consensus = cmp.Or(r.rounds.consensus, r.end.Consensus)
	if e, ok := r.history.Newest(watch.Checkpoint); ok {
		s.Checkpoint = min(e.Step, s.Step)
	}
	for name, to := range map[string]*float64{"loss": &s.Loss, measure.Accuracy.Name: &s.Accuracy, "steps_per_second": &s.StepsPerSec} {
		if x, ok := r.history.Last(name); ok && *to == 0 {
			*to = x
		}
	}
	for _, v := range r.rounds.reported {
		if _, listed := measure.Find(s.Measures, v.Name); !listed {
			s.Measures = append(slices.Clip(s.Measures), v)
		}
	}
	if by := r.mainMeasure(); len(s.Measures) == 0 {
		if x, ok := r.history.Last(by.Name); ok {
			s.Measures = []measure.Value{by.Of(x)}
		}
	}
	return s
}

// readSpec reads as much of a run's job file as it can. The file may be damaged or come from another version.
func readSpec(f *folder) *job.Spec {
	if f.flower {
		return f.flowerStudy().Spec()
	}
	s := &job.Spec{}
	if b, err := f.jobFile(); err == nil {
		if err := yaml.Unmarshal(b, s); err != nil && s.Name == "" {
			return &job.Spec{}
		}
	}
	if hooks := f.hooks(); hooks.Aggregates() {
		s.Strategy = hooks.Strategy(s.Strategy)
	}
	return s
}

// count returns the number of a job's parameters.
func count(r *job.Record) int {
	n := 0
	for _, t := range table.Unpadded(r.Tensors) {
		size := 1
		for _, d := range t.Shape {
			size *= d
		}
		n += size
	}
	return n
}
