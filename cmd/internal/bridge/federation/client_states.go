package federation

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"

	"tributary/cmd/internal/bridge/training"
	"tributary/cmd/internal/local/rundir"
	"tributary/worker"
)

// statePaths tells the parent where the value of client_state() or server_state() is during a call.
type statePaths struct {
	Read  string `json:"read,omitempty"`  // empty if the client has no state yet
	Write string `json:"write,omitempty"` // empty unless the call may change the state
	// Private says that the job is private, so the client must keep no state.
	Private bool `json:"private,omitempty"`
	// Lost says that the client has trained before, and that a state which it had then is missing.
	Lost bool `json:"lost,omitempty"`
}

// clientStates manages the files behind client_state(). This process does that, and not the parent, because it also
// saves a simulation after the parent has left.
type clientStates interface {
	// begin returns the files for a call.
	begin(c worker.SiteCall, trains bool) (*statePaths, error)
	// commit keeps the state that the parent has written in a successful call.
	commit(c worker.SiteCall) error
}

// simulatedStates holds the states of all clients of a simulation. It also implements [federated.SiteStates].
// Calls of different clients may be under way at the same time, and during a save.
type simulatedStates struct {
	dir  string
	warn func(string)
	// done is the number of completed rounds. A late client trains in a later round than the one that invited it, and
	// its state belongs to the later one, which a resumed run repeats.
	done atomic.Uint64

	mu      sync.Mutex
	unsaved map[stateFolder]stateFile // the newest state in each folder that has changed since the last save
}

func newSimulatedStates(run string, warn func(string)) *simulatedStates {
	return &simulatedStates{dir: filepath.Join(run, "clients"), warn: warn, unsaved: map[stateFolder]stateFile{}}
}

func (s *simulatedStates) folder(client int) stateFolder {
	return stateFolder(filepath.Join(s.dir, strconv.Itoa(client)))
}

// endRound notes that a round is complete.
func (s *simulatedStates) endRound(round uint64) { s.done.Store(round) }

func (s *simulatedStates) begin(c worker.SiteCall, trains bool) (*statePaths, error) {
	return s.folder(c.Client).pathsFor(s.done.Load()+1, trains)
}

func (s *simulatedStates) commit(c worker.SiteCall) error {
	return s.keepDraft(s.folder(c.Client), s.done.Load()+1)
}

// keepDraft makes the draft in d the state after a round.
func (s *simulatedStates) keepDraft(d stateFolder, round uint64) error {
	f := stateFile{round: round, generation: 1}
	s.mu.Lock()
	s.unsaved[d] = f
	s.mu.Unlock()
	return os.Rename(d.draft(), d.path(f))
}

// Rewind implements [federated.SiteStates].
func (s *simulatedStates) Rewind(round uint64) error {
	entries, err := readDirIfExists(s.dir)
	if err != nil {
		return err
	}
	restored := false
	for _, entry := range entries {
		client, err := strconv.Atoi(entry.Name())
		if err != nil || !entry.IsDir() {
			continue
		}
		err = s.folder(client).remove(func(f stateFile) bool {
			restored = restored || f.round <= round
			return f.round > round
		})
		if err != nil {
			return err
		}
	}
	if round > 0 && !restored {
		s.warn(fmt.Sprintf("the run in %s resumes after round %d, and state in the script's variables is not restored: "+
			"if clients keep any between rounds, put it into tributary.client_state()", filepath.Dir(s.dir), round))
	}
	return nil
}

// Save implements [federated.SiteStates].
func (s *simulatedStates) Save(round uint64, saveRun func() error) error {
	s.mu.Lock()
	unsaved := maps.Clone(s.unsaved)
	s.mu.Unlock()
	var paths []string
	for d := range unsaved {
		f, err := d.newest(round)
		if err != nil {
			return err
		}
		if f.round > 0 {
			paths = append(paths, d.path(f), string(d))
		}
	}
	if len(paths) > 0 {
		paths = append(paths, filepath.Dir(s.dir))
	}
	if _, err := os.Stat(s.dir); err == nil && len(paths) > 0 { // The folder is missing if only the server has a state.
		paths = append(paths, s.dir)
	}
	if err := syncPaths(paths...); err != nil {
		return err
	}
	if err := saveRun(); err != nil {
		return err
	}
	for d := range unsaved {
		if err := d.prune(round); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.unsaved, func(_ stateFolder, newest stateFile) bool { return newest.round <= round })
	return nil
}

// siteStates holds the states of the one client at a real site.
type siteStates struct {
	folder    stateFolder
	resetLost bool // see [clientRequest]
	begun     bool // This process has had a call.
	lost      bool // An earlier process has trained for this site, and did so with another folder.
}

// newSiteStates returns the states of a site within the folder that q names. A resubmitted job starts without states.
func newSiteStates(q *clientRequest, submission uint64, site string) *siteStates {
	folder := filepath.Join(q.StateDir, q.Name+"-"+training.SubmissionText(submission), site)
	return &siteStates{folder: stateFolder(folder), resetLost: q.ResetLost}
}

// begunMark is an empty file in the folder with which a site has trained. It shows that a site without states has not
// needed one so far.
const begunMark = "begun"

// open finds out whether the site's states are lost. Otherwise it leaves the [begunMark].
func (s *siteStates) open(hasTrained bool) error {
	mark := filepath.Join(string(s.folder), begunMark)
	newest, err := s.folder.newest(math.MaxUint64)
	s.begun = true
	s.lost = newest.round == 0 && hasTrained && !rundir.Exists(mark) && !s.resetLost
	if err != nil || s.lost {
		return err
	}
	return cmp.Or(os.MkdirAll(string(s.folder), 0o700), os.WriteFile(mark, nil, 0o600))
}

func (s *siteStates) begin(c worker.SiteCall, trains bool) (*statePaths, error) {
	h := c.History
	if !s.begun {
		if err := s.open(h.Contributed); err != nil {
			return nil, err
		}
	}
	if s.lost {
		return &statePaths{Lost: true}, nil
	}
	err := s.folder.remove(func(f stateFile) bool {
		rolledBack := f.generation != h.Generation && f.round > h.Base
		return rolledBack || trains && f.round >= c.Round
	})
	if err != nil {
		return nil, err
	}
	return s.folder.pathsFor(c.Round, trains)
}

// commit syncs at once, because the servers may take a checkpoint as soon as they have the update.
func (s *siteStates) commit(c worker.SiteCall) error {
	d := s.folder
	if err := syncPaths(d.draft()); err != nil {
		return err
	}
	if err := os.Rename(d.draft(), d.path(stateFile{c.Round, c.History.Generation})); err != nil {
		return err
	}
	ofJob := filepath.Dir(string(d))
	if err := syncPaths(string(d), ofJob, filepath.Dir(ofJob)); err != nil {
		return err
	}
	return d.prune(min(c.History.Oldest, c.Round-1))
}
