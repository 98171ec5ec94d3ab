// Package web shows the progress of runs, and what blocks them, in a browser. It reads live jobs or run folders, and
// only while a page is open.
//
// The page of a run receives updates as server-sent events of one form, [watch.News], which replaces a curve from some
// step on. The page that compares runs polls for their list and for the mean curves of groups.
// The page inserts a run's data as text, never as markup. Its source is in the folder page. It uses no library, and
// connects only to this server.
//
// The package's API may change.
package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
	"tributary/job"
	"tributary/measure"
)

// Server shows the runs in some folders and the jobs of a cluster. Close it with
// [Server.End]. The fields must not change once it serves.
type Server struct {
	Folders []string     // Each is a run or contains runs. They need not exist yet.
	Cluster Cluster      // may be nil
	Home    string       // the folder of the run that the home page shows; if empty, it lists all runs
	Metrics http.Handler // answers /metrics; may be nil
	// Dial, which may be nil, connects to the cluster of the `tributary up` that is running in a folder. The result c
	// is nil if the cluster cannot be reached. Calling hangUp disconnects.
	Dial func(folder string) (c Cluster, hangUp func())

	listing sync.Mutex // guards rows and rowsAt, and is held while the rows are collected
	rows    []row
	rowsAt  time.Time

	jobFiles   fileCache[settings]
	hookFiles  fileCache[rundir.Hooks]
	lastRounds fileCache[[]measure.Value]
	traces     traceCache

	mu      sync.Mutex // guards the fields below
	found   []*folder
	foundAt time.Time
	runs    map[string]*run // the runs that have viewers

	streams atomic.Int32
	ending  chan struct{}
	once    sync.Once
}

func (s *Server) init() {
	s.once.Do(func() { s.ending, s.runs = make(chan struct{}), map[string]*run{} })
}

// End sends all viewers the run's final state and closes their streams. It returns when that is done or ctx ends.
func (s *Server) End(ctx context.Context) {
	s.init()
	close(s.ending)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for s.streams.Load() > 0 {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// folders returns the folders that hold a run, newest first.
func (s *Server) folders() []*folder {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.found == nil || time.Since(s.foundAt) > listFor {
		s.found, s.foundAt = find(s.Folders), time.Now()
	}
	return s.found
}

// jobID returns the ID by which URLs refer to a job of the cluster.
func jobID(name string) string { return "@" + name }

// idOf returns the ID of the page for a cluster's job. If a local `tributary up` is running the job, the page has the
// ID of that run's folder.
func (s *Server) idOf(x *watch.Status) string {
	if f := s.folderAt(x.Dir); f != nil && x.Dir != "" {
		if live, _ := f.locked(); live {
			return f.id
		}
	}
	return jobID(x.Job)
}

// folderAt returns the run in dir, or nil if this server does not show that folder.
func (s *Server) folderAt(dir string) *folder {
	want, err := filepath.Abs(dir)
	for _, f := range s.folders() {
		if at, ferr := filepath.Abs(f.at()); err == nil && ferr == nil && at == want {
			return f
		}
	}
	return nil
}

// jobOf returns the name of the cluster's job that has the page ID id, or "" if there is none.
func (s *Server) jobOf(ctx context.Context, id string) string {
	name, ok := strings.CutPrefix(id, jobID(""))
	if !ok || s.Cluster == nil {
		return ""
	}
	recs, err := s.Cluster.Records(ctx)
	if err == nil && !slices.ContainsFunc(recs, func(r *job.Record) bool { return r.Name == name }) {
		return ""
	}
	return name // If the cluster did not answer, assume that the job exists.
}

func (s *Server) isHome(f *folder) bool {
	home := s.folderAt(s.Home)
	return s.Home != "" && home != nil && home.id == f.id
}

// use returns the run with the given ID, or nil if there is none. The ID comes from a URL, so it is never used as a
// path. Viewers share the run. Each caller must call done, and the last call of done closes the run.
func (s *Server) use(ctx context.Context, id string) (r *run, done func()) {
	found, name := s.folders(), s.jobOf(ctx, id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if r = s.runs[id]; r == nil {
		if i := slices.IndexFunc(found, func(f *folder) bool { return f.id == id }); i >= 0 {
			r = newRun(s, found[i], "")
		} else if name != "" {
			r = newRun(s, nil, name)
		} else {
			return nil, nil
		}
		r.id = id
		s.runs[id] = r
	}
	r.users++
	return r, func() {
		s.mu.Lock()
		r.users--
		last := r.users == 0
		if last {
			delete(s.runs, id)
		}
		s.mu.Unlock()
		if last {
			r.close()
		}
	}
}

// serveOverview serves the overview that every page loads first: which run the home page shows, and which other pages
// exist.
func (s *Server) serveOverview(w http.ResponseWriter, r *http.Request) {
	overview := struct {
		Home    string        `json:"home"`
		Runs    int           `json:"runs"`
		Cluster bool          `json:"cluster"`
		Trouble watch.Verdict `json:"trouble,omitzero"` // why the jobs of the cluster are unknown
	}{Cluster: s.Cluster != nil}
	found := s.folders()
	overview.Runs = len(found)
	if s.Home != "" {
		if f := s.folderAt(s.Home); f != nil {
			overview.Home = f.id
		}
	} else {
		if s.Cluster != nil {
			recs, err := s.Cluster.Records(r.Context())
			if err != nil {
				overview.Trouble = unreadable(err)
			}
			overview.Runs += len(recs)
			if len(recs) == 1 {
				overview.Home = jobID(recs[0].Name)
			}
		}
		if len(found) == 1 {
			overview.Home = found[0].id
		}
		if overview.Runs > 1 {
			overview.Home = ""
		}
	}
	answer(w, overview)
}

func (s *Server) serveRuns(w http.ResponseWriter, r *http.Request) { answer(w, s.list(r.Context())) }

func answer(w http.ResponseWriter, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Write(b) // An error means that the browser has disconnected.
}

// serveBrief serves the short status that a page in a background tab needs to update its title and icon.
func (s *Server) serveBrief(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	b := struct {
		Part  float64     `json:"part"`
		Text  string      `json:"text"`
		Level watch.Level `json:"level"`
	}{1, "Runs", watch.Fine}
	if ids := q["run"]; len(ids) == 1 {
		x, done := s.use(r.Context(), ids[0])
		if x == nil {
			http.Error(w, "no such run", http.StatusNotFound)
			return
		}
		defer done()
		x.look(r.Context(), true, false)
		b.Part, b.Text, b.Level = x.brief()
	} else if q.Has("cluster") && s.Cluster != nil {
		b.Text, b.Level = "Cluster", s.lookAtCluster(r.Context()).Say.Level
	}
	answer(w, b)
}

func (r *run) brief() (part float64, text string, level watch.Level) {
	r.mu.Lock()
	defer r.mu.Unlock()
	part = float64(r.status.Step) / float64(max(r.status.Steps, 1))
	return part, fmt.Sprintf("%d %% %s", int(100*min(part, 1)), r.title()), r.say().Level
}
