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
}

type series struct {
	wrote uint64 // the step of the last line
	step  uint64 // of the newest value
	mean  float64
	n     uint64 // values since the last line
}

// maxSeries is the maximum number of metric names that are tracked, since workers can report arbitrary names.
const maxSeries = 64

// add records the value x of a metric. It reports whether a line is due at this step, and returns the mean to write. A
// metric that arrives less often than lines are due is always written.
func (t *thinned) add(name string, timeline, step uint64, x float64) (mean float64, due bool) {
	if timeline != t.timeline || len(t.series) >= maxSeries && t.series[name] == nil {
		t.timeline, t.series = timeline, nil
	}
	if t.series == nil {
		t.series = map[string]*series{}
	}
	s := t.series[name]
	if s == nil {
		s = &series{}
		t.series[name] = s
	}
	s.n++
	s.mean += (x - s.mean) / float64(s.n)
	s.step = step
	if space := spacing(step); step%space != 0 && step < s.wrote+space {
		return 0, false
	}
	mean = s.mean
	*s = series{wrote: step, step: step}
	return mean, true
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
