package federation

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"tributary/cmd/internal/bridge/sitelink"
	"tributary/cmd/internal/local/rundir"
)

// relayStatus tells the operator what the sites of a [relay] are doing: in the log, and in the file that the web page
// and `tributary status` read. It is safe for concurrent use.
type relayStatus struct {
	path string

	mu         sync.Mutex
	round      uint64
	lastRounds []uint64 // by site
	written    rundir.SiteStatus
}

func newRelayStatus(dir string, names []string) *relayStatus {
	s := &relayStatus{path: filepath.Join(dir, rundir.SiteStatusFile), round: 1, lastRounds: make([]uint64, len(names))}
	file, _ := os.ReadFile(s.path) // A new study has none.
	for site, x := range rundir.ParseSiteStatus(file, false).Sites {
		if site < len(names) {
			s.lastRounds[site] = x.LastRound
		}
	}
	return s
}

// warnAtOnce writes a line that the parent logs. The socket would not do, because it is read only during a request.
func warnAtOnce(text string) { fmt.Fprintln(os.Stderr, text) }

func (s *relayStatus) noteRound(round uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.round = round
}

func (s *relayStatus) noteReply(site int, round uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastRounds[site] = round
}

func (s *relayStatus) report(news sitelink.News) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := rundir.SiteStatus{Round: s.round, Flower: true}
	for site, x := range news.Sites {
		status.Sites = append(status.Sites, rundir.Site{Name: x.Name, LastRound: s.lastRounds[site], State: x.State,
			Unreachable: x.Unreachable, AwaitedSince: x.AwaitedSince})
	}
	if !reflect.DeepEqual(status, s.written) {
		s.written = status
		if err := rundir.SaveJSON(s.path, status); err != nil {
			warnAtOnce("the sites' status cannot be saved, so the study's page is out of date: " + err.Error())
		}
	}
	for _, text := range news.Events {
		warnAtOnce(text)
	}
	if news.WaitIsDue {
		warnAtOnce("waiting for " + status.Wait(time.Now()).Text)
	}
}
