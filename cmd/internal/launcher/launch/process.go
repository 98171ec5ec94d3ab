package launch

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"tributary/cmd/internal/bridge/attach"
	"tributary/cmd/internal/launcher/machines"
	"tributary/internal/base/wake"
)

// Without --max-restarts, a process has defaultRestarts, and gets them back when it has trained for forgiveAfter.
const (
	defaultRestarts = 3
	forgiveAfter    = time.Hour
)

func (c *Cmd) maxRestarts() int {
	if c.MaxRestarts == nil {
		return defaultRestarts
	}
	return *c.MaxRestarts
}

// forgives reports whether a process that has just failed gets its restarts back.
func (c *Cmd) forgives(p *process) bool {
	return c.MaxRestarts == nil && !p.joinedAt.IsZero() && time.Since(p.joinedAt) >= forgiveAfter
}

// stepTimeoutVariable returns the value of TRIBUTARY_STEP_TIMEOUT.
func (c *Cmd) stepTimeoutVariable() string {
	if c.StepTimeout == nil {
		return ""
	}
	return c.StepTimeout.String()
}

// stepTimeout is the error of a process that was ended because it held a step for too long.
type stepTimeout attach.Entry

func (t stepTimeout) Error() string {
	if t.Nodes {
		return fmt.Sprintf("its nodes timed out after round %d (timeouts.step is %v)", t.Step, t.Timeout)
	}
	return fmt.Sprintf("rank %d timed out in step %d (timeouts.step is %v)", t.Rank, t.Step, t.Timeout)
}

// process is what the launcher knows about one copy of the script, through all of its restarts.
type process struct {
	index  int
	folder string // has the journals, and the marks of python/tributary/_launch/last_leader.py
	python bool   // The program is a Python script, so it has a journal when it trains.
	name   string // the launcher's lasting name

	onEntry func(*process, attach.Entry) // is called once with each entry of the journals

	reading sync.Mutex     // is held to change the next two fields, and by other goroutines to read them
	journal attach.Journal // of the present start
	seen    int            // the number of its entries that onEntry has got

	// Only the goroutine that runs the process uses these fields.
	starts   int
	joinedAt time.Time // when the present start began to train; zero if it has not
	reused   string    // the job of the last event [attach.Reused]
	served   []string  // the jobs that the present start has trained
	led      []string  // the finished jobs that it has led

	notFinite machines.Halt // the last event [attach.NotFinite]

	mu    sync.Mutex
	state processState // guarded by mu
}

// processState is the part of a [process] that the watcher reads.
type processState struct {
	jobs    map[string]attach.Entry // the latest entry about each job; the map is replaced, never changed
	loads   map[string]attach.Entry // the same for the ranks of the present start
	fewest  map[string]int          // by job, the fewest ranks that any start has served; replaced likewise
	workers map[string]string       // its name in each job with on_loss: wait; replaced likewise
	ended   bool                    // The process is not started again.
	failure error                   // why it has ended
}

func (p *process) snapshot() processState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// begin prepares a start of the process, and returns the environment variables of that start.
func (p *process) begin() []string {
	p.starts++
	p.served = nil
	p.led = nil
	p.joinedAt = time.Time{}
	if !p.python {
		p.joinedAt = time.Now()
	}
	p.reading.Lock()
	p.journal, p.seen = attach.Journal(filepath.Join(p.folder, fmt.Sprintf("journal-%d-%d", p.index, p.starts))), 0
	p.reading.Unlock()
	// A cleaner of temporary files may have removed the folder. The script also trains without a journal.
	_ = os.MkdirAll(p.folder, 0o700)
	_ = os.WriteFile(string(p.journal), nil, 0o600)
	_ = attach.RunFolder(p.folder).SetName(p.name)
	p.noteLoads(nil)
	env := []string{"TRIBUTARY_RUN_FOLDER=" + p.folder, "TRIBUTARY_RUN_JOURNAL=" + string(p.journal)}
	if p.starts > 1 {
		env = append(env, "TRIBUTARY_RUN_RESTARTED=1")
	}
	return env
}

// exitPatience is how long the launcher waits for a process that has timed out to exit and free its GPU. The system
// cannot end a process that is stuck in a driver, and a wrapper script may run on.
const exitPatience = 5 * time.Second

// run runs the command until it exits or has timed out.
func (p *process) run(cmd *exec.Cmd) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	err := p.await(exited)
	if err != nil {
		p.removeMarks()
	}
	return err
}

// await follows the journal until the process has exited or timed out.
func (p *process) await(exited <-chan error) error {
	for {
		select {
		case err := <-exited:
			if timeout := p.readJournal(); timeout != nil {
				return timeout
			}
			return err
		case <-wake.After(wake.Grid):
		}
		if timeout := p.readJournal(); timeout != nil {
			select {
			case <-exited:
			case <-time.After(exitPatience):
			}
			return timeout
		}
	}
}

// passEntries gives the journal's new entries to onEntry, and returns all entries. Any goroutine may call it.
func (p *process) passEntries() []attach.Entry {
	p.reading.Lock()
	defer p.reading.Unlock()
	entries := p.journal.Entries()
	for ; p.seen < len(entries); p.seen++ {
		p.onEntry(p, entries[p.seen])
	}
	return entries
}

// readJournal brings the state up to date, and returns a [stepTimeout] if the process has timed out.
func (p *process) readJournal() (timeout error) {
	jobs := map[string]attach.Entry{}
	entries := p.passEntries()
	p.noteLoads(entries)
	for _, e := range entries {
		switch e.Event {
		case attach.Reused:
			p.reused = e.Job
		case attach.NotFinite:
			p.notFinite = machines.Halt{Job: e.Job, NotFinite: true, Step: e.Step}
		case attach.Serves, attach.Trained:
			p.served = with(p.served, e.Job)
		case attach.Led:
			p.led = with(p.led, e.Job)
		case attach.Joined, attach.Ended, attach.TimedOut:
			jobs[e.Job] = e
		}
		if e.Event == attach.TimedOut && timeout == nil {
			timeout = stepTimeout(e)
		}
	}
	if len(jobs) == 0 {
		return nil
	}
	if p.joinedAt.IsZero() {
		p.joinedAt = time.Now()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.jobs = jobs
	return timeout
}

func isLoad(e attach.Entry) bool { return e.Event == attach.Serves || e.Event == attach.Declines }

// noteLoads takes note of the ranks and names in all entries of the present start.
func (p *process) noteLoads(entries []attach.Entry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.state
	s.loads = nil
	s.fewest = maps.Clone(s.fewest)
	s.workers = maps.Clone(s.workers)
	for _, e := range entries {
		if e.Worker != "" {
			put(&s.workers, e.Job, e.Worker)
		}
		if isLoad(e) {
			put(&s.loads, e.Job, e)
			put(&s.fewest, e.Job, min(e.Ranks, cmp.Or(s.fewest[e.Job], e.Ranks)))
		}
		if e.Event == attach.Ended {
			delete(s.loads, e.Job)
		}
	}
}

// ledMark is the start of the name of a file that tells the other scripts which process has led a finished job.
const ledMark = "led-"

// removeMarks lets other processes lead the finished jobs that this one has led, and may not have saved.
func (p *process) removeMarks() {
	for _, job := range p.led {
		mark := filepath.Join(p.folder, ledMark+job)
		if leader, _ := os.ReadFile(mark); strings.HasPrefix(string(leader), fmt.Sprint(p.index, " ")) {
			_ = os.Remove(mark) // Otherwise no other process leads, and the run fails with this one's error.
		}
	}
}

// with returns names with name among them.
func with(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	return append(names, name)
}

// end takes note that the process is not started again.
func (p *process) end(failure error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state.ended = true
	p.state.failure = failure
}

// outlivesJobs reports whether the process still runs although all of its jobs have ended.
func (s processState) outlivesJobs() bool {
	for _, e := range s.jobs {
		if e.Event != attach.Ended {
			return false
		}
	}
	return !s.ended && len(s.jobs) > 0
}

// lastNotFinite returns the latest push of the ended processes that was not finite, or the zero value. Processes that
// share a worker all report the push of one, each with its own step, which may be the one before.
func lastNotFinite(processes []*process) (last machines.Halt) {
	for _, p := range processes {
		if p.notFinite.NotFinite && p.notFinite.Step >= last.Step {
			last = p.notFinite
		}
	}
	return last
}
