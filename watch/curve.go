package watch

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strconv"
)

// MaxStretches is how many stretches a curve has at most. Only that of the training loss
// is drawn wide; the others have a quarter of them.
const MaxStretches = 1024

func most(name string) int {
	if name == "loss" {
		return MaxStretches
	}
	return MaxStretches / 4
}

// Stretch is what a figure was over the steps From, From+1, … of a curve: as many as
// the curve is wide.
type Stretch struct {
	From uint64  // a multiple of the curve's width
	T    float64 // when its last value came, in seconds that the job's coordinators have been at work
	N    uint64  // values
	Min  float64
	Max  float64
	Mean float64

	change uint64 // of the history, by which it last changed
}

// MarshalJSON writes [From, T, N, Min, Max, Mean], with the digits that a chart shows:
// a page gets thousands of them.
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

// take adds n values whose least, greatest and mean are known.
func (s *Stretch) take(o Stretch) {
	s.Min, s.Max = min(s.Min, o.Min), max(s.Max, o.Max)
	s.T = max(s.T, o.T)
	s.N += o.N
	w := float64(o.N) / float64(s.N)
	s.Mean = s.Mean*(1-w) + o.Mean*w // no sum that could overflow
}

// curve is a figure over steps, in memory that does not grow with them.
type curve struct {
	Width     uint64    `json:"width"` // steps of a stretch, a power of two
	Stretches []Stretch `json:"stretches"`
	cut       uint64    // the last change that took stretches away
}

func (c *curve) find(step uint64) (int, bool) {
	return slices.BinarySearchFunc(c.Stretches, step&^(c.Width-1), func(s Stretch, from uint64) int { return cmp.Compare(s.From, from) })
}

// add takes a value, and joins stretches as long as there are more than most.
func (c *curve) add(step uint64, t, x float64, change uint64, most int) {
	i, there := c.find(step)
	one := Stretch{From: step &^ (c.Width - 1), T: t, N: 1, Min: x, Max: x, Mean: x}
	if there {
		c.Stretches[i].take(one)
	} else {
		c.Stretches = slices.Insert(c.Stretches, i, one)
	}
	c.Stretches[i].change = change
	for len(c.Stretches) > most {
		c.join(change)
	}
}

// join makes one of any two neighbours.
func (c *curve) join(change uint64) {
	c.Width *= 2
	joined := c.Stretches[:0]
	for _, s := range c.Stretches {
		s.From &^= c.Width - 1
		s.change = change
		if n := len(joined); n > 0 && joined[n-1].From == s.From {
			joined[n-1].take(s)
		} else {
			joined = append(joined, s)
		}
	}
	c.Stretches = joined
}

// cutFrom forgets step and all after it. What was joined cannot be parted again: a
// stretch that holds both sides goes, so that a loss that blew up does not stay for ever.
func (c *curve) cutFrom(step, change uint64) {
	if i, _ := c.find(step); i < len(c.Stretches) {
		c.Stretches, c.cut = c.Stretches[:i], change
	}
}

// since is what has changed after a change.
func (c *curve) since(change uint64) (p Patch, any bool) {
	i := slices.IndexFunc(c.Stretches, func(s Stretch) bool { return s.change > change })
	if i < 0 {
		i = len(c.Stretches)
	}
	if i == len(c.Stretches) && c.cut <= change {
		return p, false
	}
	if i > 0 {
		p.From = c.Stretches[i-1].From + c.Width
	}
	p.Width, p.Stretches = c.Width, slices.Clone(c.Stretches[i:])
	return p, true
}

// valid reports whether a curve that was read can be one.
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
