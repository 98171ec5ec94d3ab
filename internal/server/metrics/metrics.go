// Package metrics records a job's metrics, events and decisions: in the files of the run folder, and in the history
// from which curves are plotted.
package metrics

import (
	"cmp"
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

	"tributary/internal/base/private"
	"tributary/internal/core/ledger"
	"tributary/internal/core/protocol"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// Recorder writes a job's losses, named metrics and events to files, and keeps the latest values for the status.
//
// Lines of metrics.jsonl are {"t":…,"timeline":…,"step":…,"<name>":…}. t is the running time in seconds, summed over
// the job's coordinators; step counts updates from 1; name is loss, accuracy, steps_per_second or a metric that a
// worker reported. Late in a long run, a value is a mean over several steps; see [thinned]. Each line of events.jsonl
// is a [watch.Event].
type Recorder struct {
	log     *slog.Logger
	start   time.Time
	Reached uint64 // the last step that the previous coordinator recorded
	Source  uint64 // identifies this history to its readers

	mu        sync.Mutex
	last      watch.Status // the latest status; guarded by mu, as are the fields below
	now       position
	file      *os.File
	events    *os.File
	roundFile *os.File // nil if every round includes and waits for all clients
	clients   Clients  // outcome counts, if roundFile is used
	hist      *watch.History
	losing    watch.Loss
	thin      thinned   // downsamples the lines of file
	heard     time.Time // when last was set
	unkept    bool      // the history has changes that should be persisted
	kept      time.Time
	final     bool // the history was persisted after the job ended
	keeping   bool // the history is being persisted
	loss      float64
	known     []measure.Measure  // the job's evaluation metrics
	newest    map[string]float64 // their latest values, by name
	pushed    float64            // bytes of one contribution
	bundle    int                // ranks per bundle
	handed    float64            // bytes of all parameters, as sent to a worker
	ranks     int
	stride    uint64 // rounds per step in a decentralized job, and 1 in other jobs
	federated bool
	draws     bool      // each round samples its participants
	round     time.Time // when the last round ended, or the timeline began
	took      Times     // durations of rounds
	timeline  uint64    // the current timeline
	speed     speed
	carried   carried
	distances distances
	began     mark                      // the start of the timeline; zero if an earlier coordinator has started it
	progress  func(steps uint64) uint64 // converts protocol steps to updates or rounds
	rated     time.Time                 // when a rate was last written
	dir       string
	failing   map[*os.File]bool // whether the latest write to each file has failed

	registered bool // the clients are registered, and may report metrics of their own
}

// The names of the metrics file, the decision journal and the journal's snapshot in a job's folder.
const (
	MetricsFile   = "metrics.jsonl"
	DecisionsFile = "decisions.jsonl"
	SnapshotFile  = "decisions-snapshot.json"
)

// New returns a recorder for a job whose files are in dir. It writes nothing until [Recorder.Open] is called.
func New(p *protocol.Plan, dir string, log *slog.Logger) *Recorder {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	if abs, err := filepath.Abs(dir); err == nil { // The status names the folder to processes that run elsewhere.
		dir = abs
	}
	m := &Recorder{log: log, start: time.Now(), Source: rand.Uint64(), hist: &watch.History{}, dir: dir,
		ranks: p.Ranks, stride: max(1, p.Stride), federated: p.Federated, draws: p.Clients > 0, known: slices.Clone(p.Measures), newest: map[string]float64{}}
	m.losing.MayRise, m.registered = p.LossMayRise, p.HasRegisteredClients()
	if p.Federated || p.Stride > 0 {
		m.losing.Unit = "round"
	}
	if p.Stride > 0 { // The job is decentralized.
		m.distances.nodes = p.Ranks
	}
	m.pushed, m.handed = float64(p.PushBytes), float64(p.PullBytes)
	m.failing = map[*os.File]bool{}
	m.progress = p.Progress
	m.bundle = max(1, p.Bundle)
	m.last.Job, m.last.State, m.last.Steps = p.Job, watch.Waiting, p.Steps*m.stride
	return m
}

// Open opens the metrics, events and rounds files for appending, and continues the job's running time from the last
// metric. Errors are only logged.
func (m *Recorder) Open() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := private.MakeDir(m.dir); err != nil {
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
	if err != nil && !m.failing[f] {
		m.log.Warn("lines are lost until this file can be written again", "file", f.Name(), "err", err)
	}
	m.failing[f] = err != nil
}

func (m *Recorder) metricLocked(step uint64, name string, x float64) {
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return // JSON cannot represent it, and the job halts for another reason
	}
	m.hist.Add(name, m.timeline, step, m.atWorkLocked(), x)
	m.unkept = m.unkept || m.now.ended // values that arrive after the final checkpoint
	m.thin.add(name, m.timeline, step, x, m.valueLocked)
}

func (m *Recorder) valueLocked(name string, step uint64, x float64) {
	m.lineLocked(m.file, map[string]any{"t": m.atWorkLocked(), "timeline": m.timeline, "step": step, name: x})
}

// atWorkLocked returns the job's running time in seconds, summed over its coordinators.
func (m *Recorder) atWorkLocked() float64 { return math.Round(time.Since(m.start).Seconds()*1e3) / 1e3 }

// Begins sets the timeline under which later metrics are recorded.
func (m *Recorder) Begins(timeline uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.timeline = timeline
}

// Decided updates the recorder for a committed decision. A new timeline resets the loss monitor, and a restart or a new
// leader makes the history due to be persisted.
func (m *Recorder) Decided(d *ledger.Decision) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if d.Kind == ledger.Begin && d.Timeline != m.timeline {
		m.timeline = d.Timeline
		m.losing.Back()
		m.began = mark{time.Now(), m.progress(d.Step)}
	}
	if d.Kind == ledger.Lead || d.Kind == ledger.Begin && d.Timeline > 1 { // another failover may follow soon
		m.unkept, m.kept = true, time.Time{}
	}
}

// Losses records x as the losses of the updates step+1, step+2, and so on.
func (m *Recorder) Losses(step uint64, x []float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, l := range x {
		m.loss = l
		at := (step + 1 + uint64(i)) * m.stride
		m.losing.Add(at, l)
		m.metricLocked(at, "loss", l)
	}
	m.flushIfEndedLocked()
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
	if node, ok := m.distances.nodeOf(name); ok {
		if m.distances.add(step, node, x) {
			m.metricLocked(step, watch.ConsensusDistance, m.distances.latest.Distance())
		}
		return
	}
	if m.showsLocked(name) {
		m.newest[name] = x
	}
	m.metricLocked(step, name, x)
	m.flushIfEndedLocked()
}

// flushIfEndedLocked writes the values that arrive after the job's end, for which no later value follows.
func (m *Recorder) flushIfEndedLocked() {
	if m.now.ended {
		m.thin.flush(m.valueLocked)
	}
}

// maxShown limits the metrics in the status of a job with registered clients, which report names of their own.
const maxShown = 2*measure.MaxMetrics + 2

// showsLocked reports whether the status shows the named metric. It adds a new metric of registered clients to those shown.
func (m *Recorder) showsLocked(name string) bool {
	if slices.ContainsFunc(m.known, func(k measure.Measure) bool { return k.Name == name }) {
		return true
	}
	k, ok := watch.ClientMeasure(name)
	if ok = ok && m.registered && len(m.known) < maxShown; ok {
		m.known = append(m.known, k)
	}
	return ok
}

// measuredLocked returns the latest finite values of the job's evaluation metrics.
func (m *Recorder) measuredLocked() (all []measure.Value) {
	for _, k := range m.known {
		if x, ok := m.newest[k.Name]; ok && !math.IsNaN(x) && !math.IsInf(x, 0) { // JSON cannot represent these
			all = append(all, k.Of(x))
		}
	}
	return all
}

// rateEvery is the initial interval between two records of steps_per_second. It grows in long runs.
const rateEvery = time.Second

// position is the job's latest known progress and rate.
type position struct {
	timeline, step uint64
	made           uint64 // updates since the coordinator started, including repeated ones
	rate           float64
	ended          bool
}

// Progress records the job's current timeline, step and state, and derives the step rate and round durations from them.
// The driver calls it frequently.
func (m *Recorder) Progress(timeline, step uint64, state watch.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, was := time.Now(), m.now
	m.now = position{timeline, step, was.made, m.speed.at(now, timeline, step), (&watch.Status{State: state}).Ended()}
	if m.now.ended && !was.ended {
		m.thin.flush(m.valueLocked)
	}
	if m.now.rate > 0 && now.Sub(m.rated) > rateEvery*time.Duration(spacing(uint64(now.Sub(m.start).Seconds()))) {
		m.rated = now
		m.metricLocked(step, "steps_per_second", m.now.rate)
	}
	if m.now.ended {
		m.rateShortRunLocked(step)
	}
	if timeline == was.timeline && step > was.step {
		made := step - was.step
		m.now.made += made
		m.carried.stepped(now, m.now.made)
		if m.federated && !m.round.IsZero() {
			m.took.Add(now.Sub(m.round)/time.Duration(made), made)
		}
		m.round = now
	} else if timeline != was.timeline {
		m.round = now
	}
}

// rateShortRunLocked records the mean rate of a timeline that has ended at step before any rate was measured. Shards
// report their progress only periodically, so a short run may seem to make all its steps at once.
func (m *Recorder) rateShortRunLocked(step uint64) {
	if m.rated.Before(m.began.at) && step > m.began.step {
		m.rated = time.Now()
		m.metricLocked(step, "steps_per_second", float64(step-m.began.step)/m.rated.Sub(m.began.at).Seconds())
	}
}

// uploads returns the number of gradients that a step uploads: one for each whole bundle, and one for each other rank.
func (m *Recorder) uploads(s *watch.Status) int {
	n := m.ranks
	for _, w := range s.Workers { // The ranks that a worker has of divided bundles are fewer than a bundle.
		n -= len(w.Ranks) / m.bundle * (m.bundle - 1)
	}
	return n
}

// SetStatus adds the recorder's measurements, such as rates and losses, to the coordinator's status s, and saves the
// result for [Recorder.Status].
func (m *Recorder) SetStatus(s watch.Status) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s.Ended() { // A reader of this status may stop the server before the next call of Progress.
		m.rateShortRunLocked(s.Step)
		m.thin.flush(m.valueLocked)
	}
	s.StepsPerSec, s.Made = m.now.rate, m.now.made
	// Each step downloads the parameters once per worker.
	pulling := s.Live()
	if m.registered { // Clients pull only when they are invited.
		pulling = min(pulling, m.ranks)
	}
	s.MBPerSec = s.StepsPerSec / float64(m.stride) * (m.pushed*float64(m.uploads(&s)) + m.handed*float64(pulling)) / 1e6
	if stepBytes, saving := m.carried.recent(); saving > 0 {
		s.MBPerSec, s.Saving = s.StepsPerSec*stepBytes/1e6, saving
	}
	s.Loss, s.Measures, s.Dir = m.loss, m.measuredLocked(), m.dir
	s.Consensus = m.distances.latest
	s.Accuracy, _ = measure.Find(s.Measures, measure.Accuracy.Name)
	if s.BadLoss = m.losing.Bad(); s.Ended() {
		s.BadLoss = nil
	}
	if s.Embeddings == nil && s.State == watch.Finished && s.Timeline == m.last.Timeline { // Idle shards do not report.
		s.Embeddings = m.last.Embeddings
	}
	m.last, m.heard = s, time.Now()
}

// Rounds returns a federated job's histogram of round durations, and the counts of its clients' outcomes.
func (m *Recorder) Rounds() (Times, Clients) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.draws {
		return m.took, Clients{Counted: m.took.N * uint64(m.ranks)}
	}
	return m.took, m.clients
}

// RoundClosed sets the time of a closed round, counts its clients' outcomes and appends it to the rounds file and the
// history.
func (m *Recorder) RoundClosed(r *watch.Round) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r.Time = m.atWorkLocked()
	for i := range r.Clients {
		m.clients.add(r.Clients[i].Outcome)
	}
	m.lineLocked(m.roundFile, r)
	m.hist.AddRound(r.Column())
	m.unkept = m.unkept || m.now.ended
}

// Happened timestamps an event, and adds it to the events file and the history.
func (m *Recorder) Happened(e watch.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e.Time = time.Now().Round(time.Millisecond)
	m.lineLocked(m.events, e)
	m.hist.Note(e)
	m.unkept = m.unkept || e.Kind == watch.Checkpoint || e.Kind == watch.End
	if e.Kind == watch.FailedOver { // This coordinator's server may be the one that exits.
		m.unkept = true
		m.kept = time.Time{}
	}
}

// News returns the changes of the job's history since the given cursor.
func (m *Recorder) News(since watch.Mark) watch.News {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.hist.Since(since, m.Source)
}

// KeepEvery is the shortest interval between two writes of the history to the store. Tests shorten it.
var KeepEvery = 5 * time.Second

// ToKeep returns a copy of the history if it is due to be persisted, and nil otherwise. The caller reports the result
// with [Recorder.WasKept].
func (m *Recorder) ToKeep() *watch.History {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.unkept || time.Since(m.kept) < KeepEvery && (!m.now.ended || m.final) {
		return nil
	}
	m.unkept, m.kept, m.final, m.keeping = false, time.Now(), m.now.ended, true
	return m.hist.Clone()
}

// WasKept records whether the copy from [Recorder.ToKeep] was persisted. After a failure the history is due again.
func (m *Recorder) WasKept(ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keeping, m.unkept = false, m.unkept || !ok
}

// IsKept reports whether the history is persisted, with no write due or in progress.
func (m *Recorder) IsKept() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.unkept && !m.keeping
}

// Forget frees the in-memory history. It is called after the history has been persisted.
func (m *Recorder) Forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hist = &watch.History{}
}

// Continue restores the history, running time and latest metrics from a persisted history b. It logs a warning if b
// cannot be decoded.
func (m *Recorder) Continue(b []byte) {
	h, err := watch.DecodeHistory(b)
	if err != nil {
		m.log.Warn("earlier curves and events cannot be read", "err", err)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hist = h
	m.losing.Continue(h)
	if before := time.Duration(h.Seconds() * float64(time.Second)); before > time.Since(m.start) { // the job ran on another server before
		m.start = time.Now().Add(-before)
	}
	m.loss, _ = h.Last("loss") // 0 if the history has no loss
	for _, name := range h.Names() {
		if x, ok := h.Last(name); ok && m.showsLocked(name) {
			m.newest[name] = x
		}
	}
}

// Waits sets the status's description of what blocks the job, for use while no coordinator is running to report it.
func (m *Recorder) Waits(blocker string) {
	m.WaitsFor(&watch.Wait{Kind: watch.ForCoordinator, Text: blocker})
}

// WaitsFor is like [Recorder.Waits], but takes a complete wait with names and a hint.
func (m *Recorder) WaitsFor(w *watch.Wait) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last.WaitingFor = w
}

// Status returns the status that was set last, with its age filled in.
func (m *Recorder) Status() watch.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.last
	if !m.heard.IsZero() {
		s.Age = time.Since(m.heard).Seconds()
	}
	return s
}

// Close flushes the pending metric values and closes the files.
func (m *Recorder) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.thin.flush(m.valueLocked)
	for _, f := range []*os.File{m.file, m.events, m.roundFile} {
		if f != nil {
			if err := f.Close(); err != nil {
				m.log.Warn("file not closed", "err", err)
			}
		}
	}
	m.file, m.events, m.roundFile = nil, nil, nil
}
