package metrics

import "math/bits"

// wholeSteps is the step up to which the metrics file has every value. After it the file has every second value, from
// twice that step every fourth, and so on, so that its size grows logarithmically.
const wholeSteps = 8192

// spacing returns the distance between two lines of the metrics file at position n. Both are in steps, or both in
// seconds.
func spacing(n uint64) uint64 { return 1 << bits.Len64(n/wholeSteps) }

// thinned downsamples the values written to the metrics file. Skipped values are averaged into the next line, but the
// last value of a run has a line of its own. The zero value is ready to use.
type thinned struct {
	timeline uint64
	series   map[string]*series
	bytes    int // the estimated size of series
}

// series holds the values of a metric since its last line.
type series struct {
	wrote uint64 // the step of the last line
	n     uint64 // the number of values
	step  uint64 // of the newest value
	value float64
	// before and mean are the highest step and the mean of the other values.
	before uint64
	mean   float64
}

// isDue reports whether the values make a line.
func (s *series) isDue() bool {
	space := spacing(s.step)
	return s.n > 0 && (s.step%space == 0 || s.step >= s.wrote+space)
}

// meanOfAll returns the mean of the values, including the newest.
func (s *series) meanOfAll() float64 {
	if s.n < 2 {
		return s.value
	}
	return s.mean + (s.value-s.mean)/float64(s.n)
}

const (
	// maxSeriesBytes limits the memory of the tracked metrics, since workers can report arbitrary names.
	maxSeriesBytes = 16 << 20
	// seriesBytes is about what a metric takes besides its name.
	seriesBytes = 112
)

// add records the value x of a metric. It calls write with the mean of a due line once a later value has arrived. A
// metric that arrives less often than lines are due is written at once.
func (t *thinned) add(name string, timeline, step uint64, x float64, write func(name string, step uint64, mean float64)) {
	if timeline != t.timeline {
		*t = thinned{timeline: timeline}
	}
	s := t.series[name]
	if s == nil {
		s = t.track(name, write)
	}
	if s.isDue() {
		write(name, s.step, s.meanOfAll())
		*s = series{wrote: s.step}
	}
	*s = series{wrote: s.wrote, n: s.n + 1, step: step, value: x, before: s.step, mean: s.meanOfAll()}
	if s.n == 1 && s.isDue() {
		write(name, step, x)
		*s = series{wrote: step}
	}
}

// track begins the series of a new metric. If the memory is used up, it first writes and forgets all the others.
func (t *thinned) track(name string, write func(name string, step uint64, mean float64)) *series {
	if t.bytes >= maxSeriesBytes {
		t.flush(write)
		*t = thinned{timeline: t.timeline}
	}
	if t.series == nil {
		t.series = map[string]*series{}
	}
	t.bytes += len(name) + seriesBytes
	t.series[name] = &series{}
	return t.series[name]
}

// flush calls write for each metric's values that have not been written yet: with the mean of all but the newest, and
// then with the newest.
func (t *thinned) flush(write func(name string, step uint64, mean float64)) {
	for name, s := range t.series {
		if s.n > 1 {
			write(name, s.before, s.mean)
		}
		if s.n > 0 {
			write(name, s.step, s.value)
			*s = series{wrote: s.step}
		}
	}
}
