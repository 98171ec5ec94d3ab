package web

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"tributary/internal/shell"
	"tributary/measure"
	"tributary/watch"
)

// Files of a run beside those that package cluster names.
const (
	jobFile     = "job.yaml"
	metricsFile = "metrics.jsonl"
	roundsFile  = "rounds.jsonl"
	summaryFile = "summary.json"
	lockFile    = "lock"
	stateFile   = "run.state" // of a simulation that can go on
)

// Bounds of what is read of folders that may hold anything.
const (
	maxRuns  = 5000
	maxSmall = 1 << 20 // bytes of a job file or summary
)

// folder is where a run keeps its files. They are read through an [os.Root], so that no
// name and no link leads out of the folder that was asked for.
type folder struct {
	id   string // names the run in addresses
	root string // the folder that was asked for
	dir  string // of the run within it
}

// at is the run's folder as commands take it.
func (f *folder) at() string { return filepath.Join(f.root, filepath.FromSlash(f.dir)) }

// open opens a regular file of the run.
func (f *folder) open(name string) (*os.File, error) {
	root, err := os.OpenRoot(f.root)
	if err != nil {
		return nil, err
	}
	defer root.Close()                                                                    // the file stays open
	file, err := root.OpenFile(path.Join(f.dir, name), os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe must not block
	if err != nil {
		return nil, err
	}
	if st, err := file.Stat(); err != nil || !st.Mode().IsRegular() {
		return nil, cmp.Or(err, file.Close(), fmt.Errorf("%s is no file", name))
	}
	return file, nil
}

// small reads a small file whole.
func (f *folder) small(name string) ([]byte, error) {
	file, err := f.open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close() // only read
	return io.ReadAll(io.LimitReader(file, maxSmall))
}

// locked reports whether a `ps up` is at work in the folder; known is false if none ever was.
func (f *folder) locked() (locked, known bool) {
	file, err := f.open(lockFile)
	if err != nil {
		return false, false
	}
	file.Close()
	l := flock.New(filepath.Join(f.at(), lockFile), flock.SetFlag(os.O_RDONLY))
	mine, err := l.TryRLock()
	if mine {
		l.Unlock() // and closes it
	}
	return err == nil && !mine, true
}

// find lists the runs in folders, the newest first: each folder may be a run, hold runs,
// or hold folders that do, as `ps up --seeds` and `ps simulate` make them.
func find(folders []string) []*folder {
	var all []*folder
	taken := map[string]bool{}
	times := map[*folder]time.Time{}
	note := func(id, root, dir string, t time.Time) {
		base := id
		for i := 2; taken[id]; i++ {
			id = fmt.Sprintf("%s~%d", base, i)
		}
		taken[id] = true
		f := &folder{id: id, root: root, dir: dir}
		times[f] = t
		all = append(all, f)
	}
	for _, name := range folders {
		root, err := os.OpenRoot(name)
		if err != nil {
			continue // it may come to be
		}
		if t, ok := isRun(root, "."); ok {
			abs, err := filepath.Abs(name)
			if err != nil {
				abs = name
			}
			note(filepath.Base(abs), name, ".", t)
		} else {
			within(root, ".", 2, func(dir string, t time.Time) bool { note(dir, name, dir, t); return len(all) < maxRuns })
		}
		root.Close() // only read
	}
	slices.SortStableFunc(all, func(a, b *folder) int {
		return cmp.Or(times[b].Compare(times[a]), cmp.Compare(b.id, a.id))
	})
	return all
}

// within calls f for the runs in a folder and, deep levels down, below, until it says
// false.
func within(root *os.Root, dir string, deep int, f func(dir string, t time.Time) bool) bool {
	entries, err := fs.ReadDir(root.FS(), dir)
	if err != nil {
		return true
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if st, err := root.Stat(name); err != nil || !st.IsDir() {
			continue
		}
		if t, ok := isRun(root, name); ok {
			if !f(name, t) {
				return false
			}
		} else if deep > 1 && !within(root, name, deep-1, f) {
			return false
		}
	}
	return true
}

// isRun reports whether a folder holds a run, and when that last wrote something.
func isRun(root *os.Root, dir string) (newest time.Time, ok bool) {
	for _, name := range []string{jobFile, metricsFile, roundsFile, summaryFile} {
		if st, err := root.Stat(path.Join(dir, name)); err == nil && st.Mode().IsRegular() {
			if st.ModTime().After(newest) {
				newest = st.ModTime()
			}
			ok = ok || name != summaryFile
		}
	}
	return newest, ok
}

// Summary is what a run of `ps up` leaves of how it ended.
type summary struct {
	Job        string          `json:"job"`
	State      string          `json:"state"`
	Step       uint64          `json:"step"`
	Steps      uint64          `json:"steps"`
	Accuracy   float64         `json:"accuracy"`
	TestLoss   float64         `json:"test_loss"`
	Measures   []measure.Value `json:"measures"`
	Seconds    float64         `json:"seconds"`
	Parameters int             `json:"parameters"`
}

// measured are the measures, also of a run that an earlier version summed up.
func (s *summary) measured() []measure.Value {
	if len(s.Measures) == 0 && s.Accuracy > 0 {
		return []measure.Value{measure.Accuracy.Of(s.Accuracy), measure.TestLoss.Of(s.TestLoss)}
	}
	return s.Measures
}

// end is how a run stands by its files alone.
type end struct {
	summary
	time   time.Time // when it last wrote something
	live   bool      // a `ps up` is at work in it
	rounds bool      // it has no steps
}

// freshFor is how long after its last line a run whose folder has no lock, as a server's,
// counts as going on.
const freshFor = 15 * time.Second

// end finds out how a run ended, from its summary and the last lines of its files: of one
// that was killed, or resumed and then killed, the summary is missing or old. Over says
// that the run has ended, though its process has not.
func (f *folder) end(over bool) end {
	live, known := f.locked()
	e := end{live: live && !over}
	b, err := f.small(summaryFile)
	if err != nil || json.Unmarshal(b, &e.summary) != nil {
		e.summary = summary{}
	}
	last := f.last(metricsFile)
	if r := f.last(roundsFile); r.Round > 0 {
		last.Step, last.at, e.rounds = r.Round, r.at, true
	}
	e.time = last.at
	switch {
	case e.live:
		e.State, e.Step, e.Seconds = watch.Running, max(last.Step, e.Step), last.T
	case e.State != "" && last.Step <= e.Step:
		if st, err := os.Stat(filepath.Join(f.at(), summaryFile)); err == nil {
			e.time = st.ModTime()
		}
	default:
		was := f.last(watch.EventsFile)
		e.State = killed
		if s, ok := map[watch.EventKind]string{watch.End: watch.Finished, watch.Stop: watch.Stopped, watch.Halt: watch.Halted}[was.Kind]; ok {
			e.State = s
		} else if last.at.IsZero() {
			e.State = "empty"
		} else if !known && time.Since(last.at) < freshFor {
			e.State = watch.Running
		}
		e.Step, e.Seconds, e.Accuracy, e.TestLoss, e.Measures = last.Step, last.T, 0, 0, nil
	}
	return e
}

// killed is the state of a run whose process ended without a word.
const killed = "killed"

// resume is the command that goes on with a run.
func (f *folder) resume() string {
	command := "ps up"
	if state, err := f.open(stateFile); err == nil {
		state.Close() // only looked for
		command = "ps simulate"
	}
	return shell.Named(command + " --resume " + shell.Quote(f.at()))
}

// lastLine is what the last line of a file says, and when the file was written.
type lastLine struct {
	T     float64         `json:"t"`
	Step  uint64          `json:"step"`
	Round uint64          `json:"round"`
	Kind  watch.EventKind `json:"kind"`
	at    time.Time
}

// last reads the last whole line of a file. What is not there is zero.
func (f *folder) last(name string) (l lastLine) {
	file, err := f.open(name)
	if err != nil {
		return l
	}
	defer file.Close() // only read
	st, err := file.Stat()
	if err != nil {
		return l
	}
	l.at = st.ModTime()
	b := make([]byte, min(st.Size(), 16<<10))
	n, _ := file.ReadAt(b, st.Size()-int64(len(b))) // a shorter file gives less
	lines := splitLines(b[:n])
	for _, line := range slices.Backward(lines) {
		if x := l; json.Unmarshal(line, &x) == nil {
			return x
		}
	}
	return l
}
