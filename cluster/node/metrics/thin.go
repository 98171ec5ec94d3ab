package metrics

import "math/bits"

// wholeSteps is as far as a file has every value. Then it has every second one, from twice
// as far on every fourth, and so on: it grows with the logarithm of the steps.
const wholeSteps = 8192

// spacing is how many steps, or seconds, lie between two lines at step, or second, n.
func spacing(n uint64) uint64 { return 1 << bits.Len64(n/wholeSteps) }

// thinned says which values by step a file gets. What is left out goes into the mean that
// the next line has. The zero value is ready.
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

// maxSeries bounds the names that are remembered, which workers choose.
const maxSeries = 64

// add takes a value and returns what is to be written for its step, if anything. Values that
// come less often than lines do are all written.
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

// rest calls write for the values that no line has yet.
func (t *thinned) rest(write func(name string, step uint64, mean float64)) {
	for name, s := range t.series {
		if s.n > 0 {
			write(name, s.step, s.mean)
			*s = series{wrote: s.step, step: s.step}
		}
	}
}
