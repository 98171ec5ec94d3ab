// Package metrics records what a job's coordinator measures and decides: the files of a run, and
// the history that curves are drawn from.
//
// Its API may change.
package metrics

import (
	"encoding/json"
	"log/slog"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"tributary/ledger"
	"tributary/measure"
	"tributary/protocol"
	"tributary/watch"
)

// Recorder writes a job's losses, named metrics and events to files and
// keeps the newest values for the status. Lines of metrics.jsonl are
// {"t":…,"timeline":…,"step":…,"<name>":…}, where t is in seconds of the job's
// coordinators at work, one after the other, step counts updates from 1 and name is
// loss, accuracy, steps_per_second or what a worker reported; late in a long run it is
// a mean, see [thinned]. Lines of events.jsonl are
// each a [watch.Event].
type Recorder struct {
	log     *slog.Logger
	start   time.Time
	Reached uint64 // the last step of the coordinator before
	Source  uint64 // names this history to its readers

	mu        sync.Mutex
	last      watch.Status // as somebody asked for it; guarded by mu, as everything below
	now       stand
	file      *os.File
	events    *os.File
	roundFile *os.File // nil if rounds ask everybody, and wait for all
	clients   Clients  // of rounds, if it is not
	hist      *watch.History
	losing    watch.Loss
	thin      thinned   // of file
	heard     time.Time // when last was filled
	unkept    bool      // a checkpoint came since the history was kept
	kept      time.Time
	final     bool // it was, after the job had ended
	keeping   bool // it is being kept
	loss      float64
	known     []measure.Measure  // what the job reports of its model
	newest    map[string]float64 // of these
	pushed    float64            // bytes of a step's contributions
	handed    float64            // bytes of all parameters, as workers get them
	ranks     int
	federated bool
	draws     bool      // rounds say who takes part
	round     time.Time // when the last one ended, or they began
	took      Times     // rounds
	timeline  uint64    // of the newest begin
	speed     speed
	rated     time.Time // when a rate was last written
	dir       string
}

// Files of a job's report.
const (
	MetricsFile   = "metrics.jsonl"
	DecisionsFile = "decisions.jsonl"
)

// New returns the recorder of a job whose files are in dir. It writes none before [Recorder.Open].
func New(p *protocol.Plan, dir string, log *slog.Logger) *Recorder {
	m := &Recorder{log: log, start: time.Now(), Source: rand.Uint64(), hist: &watch.History{}, dir: dir,
		ranks: p.Ranks, federated: p.Federated, draws: p.Clients > 0, known: p.Measures, newest: map[string]float64{}}
	m.losing.MayRise = p.LossMayRise
	m.pushed, m.handed = float64(p.PushBytes)*float64(p.Ranks), float64(p.PullBytes)
	m.last.Job, m.last.State, m.last.Steps = p.Job, watch.Waiting, p.Steps
	return m
}

// Open opens the files.
func (m *Recorder) Open() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := os.MkdirAll(m.dir, 0o755); err != nil {
		m.log.Warn("metrics are not written", "err", err)
		return
	}
	before, reached := lastLine(filepath.Join(m.dir, MetricsFile))
	m.start, m.Reached = time.Now().Add(-before), reached
	m.file = m.openFile(MetricsFile, os.O_APPEND)
	m.events = m.openFile(watch.EventsFile, os.O_APPEND)
	if m.draws {
		m.roundFile = m.openFile(watch.RoundsFile, os.O_APPEND)
	}
}

func (m *Recorder) openFile(name string, how int) *os.File {
	f, err := os.OpenFile(filepath.Join(m.dir, name), os.O_CREATE|os.O_WRONLY|how, 0o644)
	if err != nil {
		m.log.Warn("file is not written", "err", err)
		return nil
	}
	return f
}

func (m *Recorder) lineLocked(f *os.File, v any) {
	if f == nil {
		return
	}
	b, err := json.Marshal(v)
	if err == nil {
		_, err = f.Write(append(b, '\n'))
	}
	if err != nil {
		m.log.Warn("line lost", "file", f.Name(), "err", err)
	}
}

func (m *Recorder) metricLocked(step uint64, name string, x float64) {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return // JSON has no word for it, and the job halts for its own reason
	}
	m.hist.Add(name, m.timeline, step, m.atWorkLocked(), x)
	m.unkept = m.unkept || m.now.ended // what comes after the last checkpoint
	if mean, due := m.thin.add(name, m.timeline, step, x); due {
		m.valueLocked(name, step, mean)
	}
}

func (m *Recorder) valueLocked(name string, step uint64, x float64) {
	m.lineLocked(m.file, map[string]any{"t": m.atWorkLocked(), "timeline": m.timeline, "step": step, name: x})
}

// atWorkLocked is for how many seconds the job's coordinators have been at work.
func (m *Recorder) atWorkLocked() float64 { return math.Round(time.Since(m.start).Seconds()*1e3) / 1e3 }

// Begins hears which timeline it is.
func (m *Recorder) Begins(timeline uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.timeline = timeline
}

// Decided hears of a decision that stands.
func (m *Recorder) Decided(d *ledger.Decision) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d.Kind == ledger.Begin && d.Timeline != m.timeline {
		m.timeline = d.Timeline
		m.losing.Back()
	}
	if d.Kind == ledger.Lead || d.Kind == ledger.Begin && d.Timeline > 1 { // the next coordinator may be close
		m.unkept, m.kept = true, time.Time{}
	}
}

// Losses takes the losses of the updates step+1, step+2, …
func (m *Recorder) Losses(step uint64, x []float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, l := range x {
		m.loss = l
		m.losing.Add(step+1+uint64(i), l)
		m.metricLocked(step+1+uint64(i), "loss", l)
	}
}

// storedName is the name under which a worker's metric is recorded. The fields that every line of metrics.jsonl
// has get the prefix "metric_", and control characters are replaced.
func storedName(name string) string {
	if name == "t" || name == "timeline" || name == "step" {
		return "metric_" + name
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return unicode.ReplacementChar
		}
		return r
	}, name)
}

// Named records a value that a worker reported.
func (m *Recorder) Named(step uint64, name string, x float64) {
	name = storedName(name)
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.ContainsFunc(m.known, func(k measure.Measure) bool { return k.Name == name }) {
		m.newest[name] = x
	}
	m.metricLocked(step, name, x)
}

// measuredLocked are the newest values of what the job reports of its model.
func (m *Recorder) measuredLocked() (all []measure.Value) {
	for _, k := range m.known {
		if x, ok := m.newest[k.Name]; ok && !math.IsNaN(x) && !math.IsInf(x, 0) { // for which JSON has no word
			all = append(all, k.Of(x))
		}
	}
	return all
}

// rateEvery is how often the rate is written at first.
const rateEvery = time.Second

// stand is where the job is.
type stand struct {
	timeline, step uint64
	made           uint64 // updates since the coordinator began; repeated ones count again
	rate           float64
	ended          bool
}

// Progress takes note of where the job is. It is called all the time.
func (m *Recorder) Progress(timeline, step uint64, state watch.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, was := time.Now(), m.now
	m.now = stand{timeline, step, was.made, m.speed.at(now, timeline, step), (&watch.Status{State: state}).Ended()}
	if m.now.ended && !was.ended {
		m.thin.rest(m.valueLocked)
	}
	if m.now.rate > 0 && now.Sub(m.rated) > rateEvery*time.Duration(spacing(uint64(now.Sub(m.start).Seconds()))) {
		m.rated = now
		m.metricLocked(step, "steps_per_second", m.now.rate)
	}
	if timeline == was.timeline && step > was.step {
		made := step - was.step
		m.now.made += made
		if m.federated && !m.round.IsZero() {
			m.took.Add(now.Sub(m.round)/time.Duration(made), made)
		}
		m.round = now
	} else if timeline != was.timeline {
		m.round = now
	}
}

// SetStatus adds to what the coordinator says of the job what is measured here, and keeps it.
func (m *Recorder) SetStatus(s watch.Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s.StepsPerSec, s.Made = m.now.rate, m.now.made
	// Every rank's gradient goes up, every worker's parameters come down.
	s.MBPerSec = s.StepsPerSec * (m.pushed + m.handed*float64(s.Live())) / 1e6
	s.Loss, s.Measures, s.Dir = m.loss, m.measuredLocked(), m.dir
	s.Accuracy, _ = measure.Find(s.Measures, measure.Accuracy.Name)
	if s.BadLoss = m.losing.Bad(); s.Ended() {
		s.BadLoss = nil
	}
	m.last, m.heard = s, time.Now()
}

// Rounds are those of a federated job, and what became of the clients that they asked.
func (m *Recorder) Rounds() (Times, Clients) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.draws {
		return m.took, Clients{Counted: m.took.N * uint64(m.ranks)}
	}
	return m.took, m.clients
}

// RoundClosed writes who was in a round.
func (m *Recorder) RoundClosed(r *watch.Round) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r.Time = m.atWorkLocked()
	for i := range r.Clients {
		m.clients.add(r.Clients[i].Outcome)
	}
	m.lineLocked(m.roundFile, r)
}

// Happened writes an event.
func (m *Recorder) Happened(e watch.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e.Time = time.Now().Round(time.Millisecond)
	m.lineLocked(m.events, e)
	m.hist.Note(e)
	m.unkept = m.unkept || e.Kind == watch.Checkpoint || e.Kind == watch.End
}

// News is what is new in the history since somebody asked.
func (m *Recorder) News(since watch.Mark) watch.News {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.hist.Since(since, m.Source)
}

// KeepEvery points to the shortest interval between two writes of the history to the store.
var KeepEvery = &keepEvery

var keepEvery = 5 * time.Second

// ToKeep returns a copy of the history if it is to be kept now, else nil.
func (m *Recorder) ToKeep() *watch.History {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.unkept || time.Since(m.kept) < *KeepEvery && (!m.now.ended || m.final) {
		return nil
	}
	m.unkept, m.kept, m.final, m.keeping = false, time.Now(), m.now.ended, true
	return m.hist.Clone()
}

// WasKept hears what became of a copy that was to be kept.
func (m *Recorder) WasKept(ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keeping, m.unkept = false, m.unkept || !ok
}

// IsKept reports whether all of the history is kept.
func (m *Recorder) IsKept() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.unkept && !m.keeping
}

// Forget drops the history, which is kept.
func (m *Recorder) Forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hist = &watch.History{}
}

// Continue continues a history that was kept.
func (m *Recorder) Continue(b []byte) {
	h, err := watch.DecodeHistory(b)
	if err != nil {
		m.log.Warn("curves and events of before cannot be read", "err", err)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hist = h
	if before := time.Duration(h.Seconds() * float64(time.Second)); before > time.Since(m.start) { // on another server
		m.start = time.Now().Add(-before)
	}
	m.loss, _ = h.Last("loss") // without one they stay unknown
	for _, k := range m.known {
		if x, ok := h.Last(k.Name); ok {
			m.newest[k.Name] = x
		}
	}
}

// Waits says whom the job waits for while there is no coordinator to say so.
func (m *Recorder) Waits(whom string) {
	m.WaitsFor(&watch.Wait{Kind: watch.ForCoordinator, Text: whom})
}

// WaitsFor is [Recorder.Waits] with names and a hint.
func (m *Recorder) WaitsFor(w *watch.Wait) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last.WaitingFor = w
}

// Status is the last one that was set, with its age.
func (m *Recorder) Status() watch.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.last
	if !m.heard.IsZero() {
		s.Age = time.Since(m.heard).Seconds()
	}
	return s
}

// Close writes what is left and closes the files.
func (m *Recorder) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.thin.rest(m.valueLocked)
	for _, f := range []*os.File{m.file, m.events, m.roundFile} {
		if f != nil {
			if err := f.Close(); err != nil {
				m.log.Warn("file not closed", "err", err)
			}
		}
	}
	m.file, m.events, m.roundFile = nil, nil, nil
}
