package web

import (
	"sync"
	"time"

	"tributary/cmd/internal/local/rundir"
	"tributary/internal/core/watch"
	"tributary/measure"
)

// maxMetrics limits the metrics that are read from one file of a run.
const maxMetrics = 256

// trace is the curve of one metric. Each has a history of its own, because a history holds only a few curves.
type trace struct {
	measure measure.Measure
	history watch.History
}

// traceFile holds the curves of all metrics in one file of a run.
type traceFile struct {
	tail
	decoder  roundDecoder
	traces   map[string]*trace
	order    []*trace // in the order of their first values
	timeline uint64   // in a rounds file, the number of rollbacks
	round    uint64   // the latest round
}

// update passes the file's new lines to add. If the file was replaced, it starts again.
func (t *traceFile) update(f *folder, add func(line []byte)) {
	if t.read(f, add) {
		*t = traceFile{tail: tail{name: t.name}}
		t.read(f, add)
	}
}

func (t *traceFile) add(v measure.Value, timeline, step uint64, seconds float64) {
	tr := t.traces[v.Name]
	if tr == nil {
		if len(t.traces) == maxMetrics {
			return
		}
		if t.traces == nil {
			t.traces = map[string]*trace{}
		}
		tr = &trace{measure: v.Measure}
		t.traces[v.Name] = tr
		t.order = append(t.order, tr)
	}
	name := "" // The name only selects the resolution, which is highest for the loss.
	if v.Name == trainingLoss.Name {
		name = v.Name
	}
	tr.history.Add(name, timeline, step, seconds, v.Value)
}

// addMetric adds a line of the metrics file.
func (t *traceFile) addMetric(line []byte) {
	if m, ok := rundir.ParseAnyMetric(line); ok && m.Step > 0 {
		t.add(measure.Measure{Name: m.Name}.Of(m.Value), m.Timeline, m.Step, m.Seconds)
	}
}

// addRound adds a line of the rounds file.
func (t *traceFile) addRound(line []byte) {
	x, ok := t.decoder.decode(line)
	if !ok || x.Round == 0 {
		return
	}
	if x.Round <= t.round {
		t.timeline++
	}
	t.round = x.Round
	for _, v := range roundValues(&x) {
		t.add(v, t.timeline, x.Round, x.Time)
	}
}

// runTraces holds the curves of a run's folder.
type runTraces struct {
	mu              sync.Mutex
	metrics, rounds traceFile
	opened          bool        // update has been called.
	expiry          *time.Timer // guarded by the cache's mu
}

// update reads what has been added to the run's files, or a part of it if that takes long.
func (t *runTraces) update(f *folder) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.metrics.update(f, t.metrics.addMetric)
	t.rounds.update(f, t.rounds.addRound)
	t.opened = true
}

// snapshot returns the run's metrics, and a copy of the curves of those that are wanted.
func (t *runTraces) snapshot(wanted func(name string) bool) runCurves {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := runCurves{curves: map[string]watch.Patch{}}
	if t.opened {
		c.read = min(t.metrics.done(), t.rounds.done())
	}
	for _, file := range []*traceFile{&t.rounds, &t.metrics} { // The metrics file has the times, so its curves win.
		for _, tr := range file.order {
			c.metrics = append(c.metrics, tr.measure)
			if !wanted(tr.measure.Name) {
				continue
			}
			for _, patch := range tr.history.Since(watch.Mark{}, 1).Patches {
				c.curves[tr.measure.Name] = patch
			}
		}
	}
	return c
}

// keepTraces is how long the curves of a run stay in memory after a page has asked for them.
const keepTraces = time.Minute

// traceCache holds the curves of the runs that pages compare. The zero value is empty.
type traceCache struct {
	mu   sync.Mutex
	runs map[string]*runTraces // by folder
}

// of returns the curves of a run, which are empty at first.
func (c *traceCache) of(f *folder) *runTraces {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := f.at()
	if t := c.runs[at]; t != nil {
		t.expiry.Reset(keepTraces)
		return t
	}
	t := &runTraces{metrics: traceFile{tail: tail{name: rundir.MetricsFile}}, rounds: traceFile{tail: tail{name: rundir.RoundsFile}}}
	t.expiry = time.AfterFunc(keepTraces, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.runs[at] == t {
			delete(c.runs, at)
		}
	})
	if c.runs == nil {
		c.runs = map[string]*runTraces{}
	}
	c.runs[at] = t
	return t
}
