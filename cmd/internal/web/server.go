// Package web shows the progress of runs, and what blocks them, in a browser. It reads live jobs or run folders, and
// only while a page is open.
//
// A page hears of a run by server-sent events of one form, [watch.News]: "replace the
// curve from step S on". What a run says about itself is data all the way and becomes text
// in the page, never markup. The page is in the folder page, written by hand: it has no
// library and needs no network but this server.
//
// Its API may change.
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

	"tributary/job"
	"tributary/measure"
	"tributary/watch"
)

// Server shows the runs in some folders and the jobs of a cluster. Close it with
// [Server.End]. The fields must not change once it serves.
type Server struct {
	Folders []string // each is a run or holds some; they may come to be later
	Cluster Cluster  // may be nil
	Home    string   // folder of the run that the first page shows; empty: all runs
	// Dial finds the cluster of the `tributary up` that is at work in a folder, and how to hang
	// up; nil, also as a result, if it cannot be asked.
	Dial func(folder string) (c Cluster, hangUp func())

	listing sync.Mutex // guards the rows, and is held while they are gathered
	rows    []row
	rowsAt  time.Time

	mu      sync.Mutex // guards the next ones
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

// End tells all viewers how the run ended and that nothing more will come. It returns when
// they have heard it, or when ctx ends.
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

// row is a run in the list.
type row struct {
	ID       string          `json:"id"`
	State    string          `json:"state"`
	Level    watch.Level     `json:"level"`
	Accuracy float64         `json:"accuracy,omitempty"`
	TestLoss float64         `json:"test_loss,omitempty"`
	Measures []measure.Value `json:"measures,omitempty"`
	Step     uint64          `json:"step,omitempty"`
	Seconds  float64         `json:"seconds,omitempty"`
	Time     time.Time       `json:"time,omitzero"`
	Curves   bool            `json:"curves"` // there is something to compare
	Rounds   bool            `json:"rounds"` // it counts them, not steps
}

// listFor is how old the list of runs may be: many viewers and folders with thousands of
// runs must not keep the disk busy.
const listFor = 2 * time.Second

// list is all runs, the newest first.
func (s *Server) list(ctx context.Context) []row {
	s.listing.Lock()
	defer s.listing.Unlock()
	if s.rows != nil && time.Since(s.rowsAt) < listFor {
		return s.rows
	}
	found := s.folders()
	s.rows = make([]row, 0, len(found))
	for _, f := range found {
		e := f.end(false)
		r := row{ID: f.id, State: e.State, Accuracy: e.Classifier().Accuracy, TestLoss: e.Classifier().TestLoss, Measures: e.AllMeasures(),
			Step: e.Step, Seconds: e.Seconds, Time: e.time, Curves: e.Step > 0, Rounds: e.rounds}
		r.Level = levels[e.State]
		s.rows = append(s.rows, r)
	}
	if s.Cluster != nil {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		all, _ := ask(ctx, s.Cluster) // without an answer there are none to list
		for i := range all {
			x := &all[i]
			if id := s.idOf(x); id == jobID(x.Job) { // else its folder is in the list
				s.rows = append(s.rows, row{ID: id, State: x.State, Level: x.Verdict().Level, Accuracy: x.Accuracy, Measures: x.Measured(), Step: x.Step,
					Time: time.Now(), Curves: x.Step > 0})
			}
		}
	}
	s.rowsAt = time.Now()
	return s.rows
}

var levels = map[string]watch.Level{watch.Finished: watch.Fine, watch.Stopped: watch.Fine, watch.Running: watch.Fine, "empty": watch.Fine,
	killed: watch.Late, watch.Halted: watch.Stuck}

// folders are those that hold a run, the newest first.
func (s *Server) folders() []*folder {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.found == nil || time.Since(s.foundAt) > listFor {
		s.found, s.foundAt = find(s.Folders), time.Now()
	}
	return s.found
}

// jobID names a job of the cluster in addresses.
func jobID(name string) string { return "@" + name }

// idOf names the page of a cluster's job: that of its folder, if a `tributary up` here is at work
// in it.
func (s *Server) idOf(x *watch.Status) string {
	if f := s.folderAt(x.Dir); f != nil && x.Dir != "" {
		if live, _ := f.locked(); live {
			return f.id
		}
	}
	return jobID(x.Job)
}

// folderAt is the run in a folder; nil if it is none of those here.
func (s *Server) folderAt(dir string) *folder {
	want, err := filepath.Abs(dir)
	for _, f := range s.folders() {
		if at, ferr := filepath.Abs(f.at()); err == nil && ferr == nil && at == want {
			return f
		}
	}
	return nil
}

// jobOf is the job of the cluster that a page is about; empty if there is none.
func (s *Server) jobOf(ctx context.Context, id string) string {
	name, ok := strings.CutPrefix(id, jobID(""))
	if !ok || s.Cluster == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	recs, err := s.Cluster.Records(ctx)
	if err == nil && !slices.ContainsFunc(recs, func(r *job.Record) bool { return r.Name == name }) {
		return ""
	}
	return name // without an answer it may be one
}

func (s *Server) isHome(f *folder) bool {
	home := s.folderAt(s.Home)
	return s.Home != "" && home != nil && home.id == f.id
}

// use returns a run by its name, which must be in the list: no name reaches a file by
// itself. Each user says when that is over; the last one closes it. It returns nil if
// there is no such run.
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

// serveSite says what every page needs first: which run the first page shows, and what
// other pages there are.
func (s *Server) serveSite(w http.ResponseWriter, r *http.Request) {
	site := struct {
		Home    string `json:"home"`
		Runs    int    `json:"runs"`
		Cluster bool   `json:"cluster"`
	}{Cluster: s.Cluster != nil}
	found := s.folders()
	site.Runs = len(found)
	if s.Home != "" {
		if f := s.folderAt(s.Home); f != nil {
			site.Home = f.id
		}
	} else {
		if s.Cluster != nil {
			ctx, cancel := context.WithTimeout(r.Context(), time.Second)
			defer cancel()
			recs, _ := s.Cluster.Records(ctx) // without an answer there are none to show
			site.Runs += len(recs)
			if len(recs) == 1 {
				site.Home = jobID(recs[0].Name)
			}
		}
		if len(found) == 1 {
			site.Home = found[0].id
		}
		if site.Runs > 1 {
			site.Home = ""
		}
	}
	answer(w, site)
}

func (s *Server) serveRuns(w http.ResponseWriter, r *http.Request) { answer(w, s.list(r.Context())) }

func answer(w http.ResponseWriter, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Write(b) // a client that is gone needs no answer
}

// serveBrief answers a hidden tab, which needs a title and an icon alone.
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
	return part, fmt.Sprintf("%d %% %s", int(100*min(part, 1)), r.status.Job), r.say().Level
}
