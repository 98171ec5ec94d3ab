package metrics

import "math/bits"

// wholeSteps is the step up to which the metrics file has every value. After it the file has every second value, from
// twice that step every fourth, and so on, so that its size grows logarithmically.
const wholeSteps = 8192

// spacing returns the distance between two lines of the metrics file at position n. Both are in steps, or both in
// seconds.
func spacing(n uint64) uint64 { return 1 << bits.Len64(n/wholeSteps) }

// thinned downsamples the values written to the metrics file. Skipped values are averaged into the next line. The zero
// value is ready to use.
type thinned struct {
	timeline uint64
	series   map[string]*series
	bytes    int // the estimated size of series
}

type series struct {
	wrote uint64 // the step of the last line
	step  uint64 // of the newest value
	mean  float64
	n     uint64 // values since the last line
}

const (
	// maxSeriesBytes limits the memory of the tracked metrics, since workers can report arbitrary names.
	maxSeriesBytes = 16 << 20
	// seriesBytes is about what a metric takes besides its name.
	seriesBytes = 96
)

// add records the value x of a metric. If a line is due at this step, it calls write with the mean since the last one. A
// metric that arrives less often than lines are due is always written.
func (t *thinned) add(name string, timeline, step uint64, x float64, write func(name string, step uint64, mean float64)) {
	if timeline != t.timeline {
		*t = thinned{timeline: timeline}
	}
	s := t.series[name]
	if s == nil {
		s = t.track(name, write)
	}
	s.n++
	s.mean += (x - s.mean) / float64(s.n)
	s.step = step
	if space := spacing(step); step%space == 0 || step >= s.wrote+space {
		write(name, step, s.mean)
		*s = series{wrote: step, step: step}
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

// flush calls write with the mean of each metric's values that have not been written yet.
func (t *thinned) flush(write func(name string, step uint64, mean float64)) {
	for name, s := range t.series {
		if s.n > 0 {
			write(name, s.step, s.mean)
			*s = series{wrote: s.step, step: s.step}
		}
	}
}
