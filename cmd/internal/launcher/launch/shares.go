package launch

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"tributary/cmd/internal/bridge/attach"
)

// declineLimit is how long scripts decline more ranks than their share before they try them again.
const declineLimit = 10 * time.Minute

const repeatAdvice = `let that code run twice for one opt.version, or pass settings={"on_loss": "wait"}`

// overShare marks the error of a script that failed while it served the ranks of a missing process too.
type overShare struct {
	error
	load attach.Entry
}

// Unwrap returns the script's error.
func (e overShare) Unwrap() error { return e.error }

// reason explains why such a script may fail only after a takeover.
func (e overShare) reason() string {
	return fmt.Sprintf("it served %d ranks instead of %d, so its loop, with the code after step(), ran once for each rank of a step",
		e.load.Ranks, e.load.Share)
}

// shares keeps one lost process from ending a run whose script cannot serve the ranks of another. After such a failure
// it limits all scripts to their share, so that the job waits for the restarts.
type shares struct {
	folder    attach.RunFolder
	processes []*process
	say       func(format string, args ...any)
	// isOpen says that the job may have workers of which the scripts do not know, so their share may be smaller.
	isOpen bool

	mu       sync.Mutex      // guards the fields below
	usual    map[string]bool // the errors with which scripts have failed on their own share
	excused  map[int]attach.Entry
	limited  map[string]bool // the jobs that have a limit
	waited   lasting         // for how long a script has declined
	gaveUp   bool            // That has lasted for declineLimit, and some script still has too many ranks.
	explains sync.Once
}

func (l *launcher) newShares(folder string, processes []*process, python bool) *shares {
	c := l.cmd
	return &shares{folder: attach.RunFolder(folder), processes: processes, say: l.out.say,
		isOpen: c.trainers == 0 && (c.joins() || c.Host != "" || !python)}
}

// classify returns the error with which a start of p has ended, as an [overShare] if further ranks may have caused it.
// They have not if a script has failed in the same way without them.
func (s *shares) classify(p *process, err error) error {
	if !hasRaised(err) {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, load := range p.snapshot().loads {
		load.Share = s.shareOf(load)
		if load.Event == attach.Serves && load.Ranks > load.Share && !s.usual[err.Error()] {
			return overShare{err, load}
		}
	}
	put(&s.usual, err.Error(), true)
	return err
}

// hasRaised reports whether a process's error says that the script's own code has ended it.
func hasRaised(err error) bool {
	if crash := new(scriptError); errors.As(err, &crash) {
		return !crash.isRefusal() && !crash.is("Lost") && !crash.is("Halted") && !wasCutShort(crash.exit)
	}
	return err != nil && !wasCutShort(err)
}

func put[K comparable, V any](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}

// shareOf returns the most ranks that a script has in the job of load while no process is missing.
func (s *shares) shareOf(load attach.Entry) int {
	if !s.isOpen {
		return load.Share
	}
	seen := 1
	for _, p := range s.processes {
		seen = max(seen, p.snapshot().fewest[load.Job])
	}
	return min(load.Share, seen)
}

// excuses reports whether the failure of the process with this index costs no restart, because the scripts now decline
// the ranks that have caused it.
func (s *shares) excuses(index int, err error) bool {
	var over overShare
	if !errors.As(err, &over) {
		return false
	}
	excused := s.limit(index, over.load)
	s.explains.Do(func() {
		outcome := repeatAdvice
		if excused {
			outcome = "this costs no restart, and the processes now wait for a missing one instead of taking its ranks"
		}
		s.say("process %d failed with %v: %s; %s", index, err, over.reason(), outcome)
	})
	return excused
}

// limit makes the scripts decline more than their share of a job, and reports whether that can help.
func (s *shares) limit(index int, load attach.Entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	repeats := s.excused[index] == load
	lostOne := slices.ContainsFunc(s.processes, func(p *process) bool { return p.snapshot().ended }) // A revived process is not lost.
	if lostOne || s.gaveUp || repeats || s.folder.SetLimit(load.Job, load.Share) != nil {
		return false
	}
	put(&s.excused, index, load)
	put(&s.limited, load.Job, true)
	return true
}

// noteEnd ends the limits, because the other processes must now serve the ranks of one that has ended for good.
func (s *shares) noteEnd() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clearLimits()
}

func (s *shares) clearLimits() {
	for job := range s.limited {
		s.folder.ClearLimit(job)
	}
	clear(s.limited)
}

// look is called at the interval watchEvery. It names the processes that decline, and ends a wait that lasts too long.
func (s *shares) look() {
	s.mu.Lock()
	defer s.mu.Unlock()
	declining, recovered := s.survey()
	s.gaveUp = s.gaveUp && !recovered
	due := s.waited.look(len(declining) > 0 && len(s.limited) > 0, time.Minute)
	switch waited := time.Duration(s.waited); {
	case waited >= declineLimit:
		s.gaveUp = true
		s.clearLimits()
		s.say("a process has been missing for %v, so its ranks go to %s after all", declineLimit, processNames(declining))
	case due:
		s.say("the job waits for a missing process; its ranks go to %s in %v", processNames(declining), declineLimit-waited)
	}
}

// survey returns the indexes of the processes that decline ranks, and reports whether all serve only their share.
func (s *shares) survey() (declining []string, recovered bool) {
	recovered = true
	for _, p := range s.processes {
		loads := p.snapshot().loads
		declines := false
		for _, load := range loads {
			declines = declines || load.Event == attach.Declines
			recovered = recovered && load.Ranks <= s.shareOf(load)
		}
		recovered = recovered && len(loads) > 0
		if declines {
			declining = append(declining, strconv.Itoa(p.index))
		}
	}
	return declining, recovered
}
