package watch

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strconv"
)

// MaxStretches is the maximum number of buckets ([Stretch]) in the training loss curve, which is plotted widest. Other
// curves have at most a quarter as many.
const MaxStretches = 1024

func most(name string) int {
	if name == "loss" {
		return MaxStretches
	}
	return MaxStretches / 4
}

// Stretch is one bucket of a curve. It summarizes a metric's values over consecutive steps, starting at From; the
// curve's width is the number of steps.
type Stretch struct {
	From uint64  // a multiple of the curve's width
	T    float64 // when its last value arrived, in seconds of the job's running time
	N    uint64  // number of values
	Min  float64
	Max  float64
	Mean float64

	change uint64 // the history's change counter when the bucket last changed
}

// MarshalJSON encodes s compactly as [From, T, N, Min, Max, Mean], with only the precision that a chart needs, because
// a web page receives thousands of buckets.
func (s Stretch) MarshalJSON() ([]byte, error) {
	b := strconv.AppendUint([]byte{'['}, s.From, 10)
	b = strconv.AppendFloat(append(b, ','), s.T, 'f', 1, 64)
	b = strconv.AppendUint(append(b, ','), s.N, 10)
	for _, x := range [...]float64{s.Min, s.Max, s.Mean} {
		b = strconv.AppendFloat(append(b, ','), x, 'g', 6, 64)
	}
	return append(b, ']'), nil
}

// UnmarshalJSON reads what MarshalJSON wrote.
func (s *Stretch) UnmarshalJSON(b []byte) error {
	var x []json.Number
	if err := json.Unmarshal(b, &x); err != nil {
		return err
	}
	if len(x) != 6 {
		return errors.New("a stretch has six numbers")
	}
	var errs [6]error
	s.From, errs[0] = strconv.ParseUint(string(x[0]), 10, 64)
	s.T, errs[1] = x[1].Float64()
	s.N, errs[2] = strconv.ParseUint(string(x[2]), 10, 64)
	s.Min, errs[3] = x[3].Float64()
	s.Max, errs[4] = x[4].Float64()
	s.Mean, errs[5] = x[5].Float64()
	return errors.Join(errs[:]...)
}

// merge adds the values that bucket o summarizes to s.
func (s *Stretch) merge(o Stretch) {
	s.Min, s.Max = min(s.Min, o.Min), max(s.Max, o.Max)
	s.T = max(s.T, o.T)
	s.N += o.N
	w := float64(o.N) / float64(s.N)
	s.Mean = s.Mean*(1-w) + o.Mean*w // no sum that could overflow
}

// curve is a metric's values over steps, downsampled into a bounded number of buckets.
type curve struct {
	Width     uint64    `json:"width"` // steps per bucket, a power of two
	Stretches []Stretch `json:"stretches"`
	Last      *float64  `json:"last,omitempty"` // the value at the highest step; nil if only its bucket is known
	truncated uint64    // the history's change counter when buckets were last removed
}

func (c *curve) find(step uint64) (int, bool) {
	return slices.BinarySearchFunc(c.Stretches, step&^(c.Width-1), func(s Stretch, from uint64) int { return cmp.Compare(s.From, from) })
}

// add records the value x at a step and time t, and then halves the resolution until the curve has no more than most
// buckets.
func (c *curve) add(step uint64, t, x float64, change uint64, most int) {
	i, there := c.find(step)
	one := Stretch{From: step &^ (c.Width - 1), T: t, N: 1, Min: x, Max: x, Mean: x}
	if there {
		c.Stretches[i].merge(one)
	} else {
		c.Stretches = slices.Insert(c.Stretches, i, one)
	}
	c.Stretches[i].change = change
	if i == len(c.Stretches)-1 {
		c.Last = &x
	}
	for len(c.Stretches) > most {
		c.join(change)
	}
}

// join halves the curve's resolution by doubling its width and merging adjacent buckets.
func (c *curve) join(change uint64) {
	c.Width *= 2
	joined := c.Stretches[:0]
	for _, s := range c.Stretches {
		s.From &^= c.Width - 1
		s.change = change
		if n := len(joined); n > 0 && joined[n-1].From == s.From {
			joined[n-1].merge(s)
		} else {
			joined = append(joined, s)
		}
	}
	c.Stretches = joined
}

// truncate removes the values at step and after it. A bucket that spans step cannot be split, so it is removed
// entirely; otherwise a diverged loss would stay in the curve forever.
func (c *curve) truncate(step, change uint64) {
	if i, _ := c.find(step); i < len(c.Stretches) {
		c.Stretches, c.Last, c.truncated = c.Stretches[:i], nil, change
	}
}

// since returns a patch with the buckets that changed after the given value of the change counter, and reports whether
// the curve changed.
func (c *curve) since(change uint64) (p Patch, any bool) {
	i := slices.IndexFunc(c.Stretches, func(s Stretch) bool { return s.change > change })
	if i < 0 {
		i = len(c.Stretches)
	}
	if i == len(c.Stretches) && c.truncated <= change {
		return p, false
	}
	if i > 0 {
		p.From = c.Stretches[i-1].From + c.Width
	}
	p.Width, p.Stretches, p.Last = c.Width, slices.Clone(c.Stretches[i:]), c.Last
	return p, true
}

// valid reports whether a decoded curve is well formed: its width is a power of two, and its buckets are non-empty,
// aligned, sorted and not too many.
func (c *curve) valid() bool {
	if c == nil || c.Width == 0 || c.Width&(c.Width-1) != 0 || len(c.Stretches) > MaxStretches {
		return false
	}
	for i, s := range c.Stretches {
		if s.N == 0 || s.From&(c.Width-1) != 0 || i > 0 && s.From <= c.Stretches[i-1].From {
			return false
		}
	}
	return true
}

func finite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }
