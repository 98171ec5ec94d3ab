package federation

import (
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"tributary/cmd/internal/bridge/sitelink"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
)

// siteReporter tells the operator what the sites of a run are doing: in the script's log, and in the file that the web
// page and `tributary status` read. One goroutine at a time may call report.
type siteReporter struct {
	parent  *parent
	path    string
	written rundir.SiteStatus

	mu         sync.Mutex // guards the next fields
	round      uint64     // see [rundir.SiteStatus.Round]
	lastRounds map[string]uint64
}

func newSiteReporter(p *parent, dir string) *siteReporter {
	return &siteReporter{parent: p, path: filepath.Join(dir, rundir.SiteStatusFile), round: 1, lastRounds: map[string]uint64{}}
}

// noteRound takes a completed round of the sites with the given names.
func (r *siteReporter) noteRound(x *watch.Round, names []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.round = x.Round + 1
	took := slices.Clone(x.EvaluatedBy)
	for _, c := range x.Clients {
		if c.Outcome == watch.Counted && c.Client >= 0 && c.Client < len(names) {
			took = append(took, names[c.Client]) // The rounds of release 0.7.0 have only numbers.
		}
	}
	for _, name := range took {
		r.lastRounds[name] = x.Round
	}
}

// noteEnd records that no round follows.
func (r *siteReporter) noteEnd() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.round = 0
}

func (r *siteReporter) statusOf(sites []sitelink.SiteState) rundir.SiteStatus {
	r.mu.Lock()
	defer r.mu.Unlock()
	spec := r.parent.spec
	s := rundir.SiteStatus{Round: r.round, Deadline: spec.Closing.Deadline, Quorum: spec.Closing.Quorum, EvaluatesOnly: spec.StepCount() == 0}
	for _, x := range sites {
		s.Sites = append(s.Sites, rundir.Site{Name: x.Name, LastRound: r.lastRounds[x.Name], Absent: x.Absent, State: x.State,
			Unreachable: x.Unreachable, AwaitedSince: x.AwaitedSince})
	}
	return s
}

// report writes the file first, so that it has whatever the log says.
func (r *siteReporter) report(news sitelink.News) {
	s := r.statusOf(news.Sites)
	r.write(s)
	for _, text := range news.Events {
		r.parent.Conn.Waiting(text)
	}
	if !news.WaitIsDue {
		return
	}
	w := s.Wait(time.Now())
	text := "waiting for " + w.Text
	if w.Hint != "" {
		text += "; " + strings.ToLower(w.Hint[:1]) + w.Hint[1:]
	}
	r.parent.Conn.Waiting(text)
}

func (r *siteReporter) write(s rundir.SiteStatus) {
	if reflect.DeepEqual(s, r.written) {
		return
	}
	if err := rundir.SaveJSON(r.path, s); err != nil {
		r.parent.warnOnce(r.path, fmt.Sprintf("the sites' status cannot be saved, so the run's page is out of date: %v", err))
		return
	}
	r.written = s
}
