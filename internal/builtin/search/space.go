package search

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// count is the number of settings of a field; +Inf for a range that is not one of whole numbers.
func (o *Dimension) count() float64 {
	switch {
	case len(o.Values) > 0:
		return float64(len(o.Values))
	case o.Whole:
		return o.To - o.From + 1
	}
	return math.Inf(1)
}

// Size returns the number of points in the search space, or +Inf if a dimension is continuous.
func (c *Config) Size() float64 {
	size := 1.0
	for i := range c.Over {
		size *= c.Over[i].count()
	}
	return size
}

// Repeats reports whether the search method trains settings again on purpose, with new seeds.
func (c *Config) Repeats() bool { return methods[c.By].Seeds }

// Gaps returns warnings for the user if the trials cannot cover the search space, if some trials must repeat others, or if
// a setting may not reach a command.
func (c *Config) Gaps() (all []string) {
	size, listed := c.Size(), 1.0
	for i := range c.Over {
		listed *= float64(max(1, len(c.Over[i].Values)))
	}
	switch trials := float64(c.Trials); {
	case len(c.Over) == 0:
		return nil
	case trials < size && !math.IsInf(size, 1):
		all = append(all, fmt.Sprintf("the trials cover at most %d of the %.0f points of the search space", c.Trials, size))
	case trials < listed:
		all = append(all, fmt.Sprintf("the trials cover at most %d of the %.0f combinations of listed values", c.Trials, listed))
	case c.Repeats() && size > float64(c.Parallel) && !math.IsInf(size, 1):
		all = append(all, fmt.Sprintf("a %s repeats settings with new seeds, so it may not reach all %.0f points of the search space", c.By, size))
	case trials > size && !c.Repeats():
		all = append(all, fmt.Sprintf("the search space has %.0f points, so %.0f of the %d trials repeat others", size, trials-size, c.Trials))
	}
	all = append(all, c.unreached()...)
	if c.By == "grid" {
		for d, n := range c.grid() {
			if n == 1 {
				all = append(all, fmt.Sprintf("the grid has room for only one value of %s: want more trials", c.Over[d].Field))
			}
		}
	}
	return all
}

// Distinct returns the number of different settings among the rows.
func Distinct(rows []Row) int {
	set := settingsSet{}
	for i := range rows {
		set.add(rows[i].Settings)
	}
	return len(set)
}

// settingsSet is a set of points, each given by its settings.
type settingsSet map[string]bool

func settingsKey(settings []float32) string {
	var b []byte
	for _, x := range settings {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(x+0)) // −0 + 0 is 0
	}
	return string(b)
}

func (s settingsSet) add(settings []float32)      { s[settingsKey(settings)] = true }
func (s settingsSet) has(settings []float32) bool { return s[settingsKey(settings)] }

// settingsAt returns the settings at a point with coordinates in [0, 1].
func (c *Config) settingsAt(x []float64) []float32 {
	settings := make([]float32, len(x))
	for d := range x {
		settings[d] = c.Over[d].At(x[d])
	}
	return settings
}

// pointOf is the inverse of settingsAt.
func (c *Config) pointOf(settings []float32) []float64 {
	x := make([]float64, len(settings))
	for d := range settings {
		x[d] = c.Over[d].Point(settings[d])
	}
	return x
}

// untried returns the settings at x or, if they were tried, untried ones as near to x as random steps of growing length find them. It returns tried
// settings only if there are no others.
func (q *Request) untried(x []float64, tried settingsSet) []float32 {
	wanted := q.settingsAt(x)
	if !tried.has(wanted) || float64(len(tried)) >= q.Size() {
		return wanted
	}
	const attempts, firstDraw = 64, 1 << 32 // methods use the draws below firstDraw
	settings, radius := wanted, 1.0/1024
	for i := range uint64(attempts) {
		near := q.Draw(firstDraw + i)
		for d := range near {
			low, high := max(x[d]-radius, 0), min(x[d]+radius, 1)
			near[d] = min(max(low+float64(near[d]*(high-low)), 0), 1)
		}
		if settings = q.settingsAt(near); !tried.has(settings) {
			return settings
		}
		radius *= 1.25
	}
	// Few points are left. One of any len(tried) + 1 consecutive points is untried.
	for range len(tried) {
		if settings = q.successor(settings); !tried.has(settings) {
			return settings
		}
	}
	return wanted
}

// successor returns the next settings in a cycle through all listed values and whole numbers. Continuous fields stay as they are.
func (c *Config) successor(settings []float32) []float32 {
	next := slices.Clone(settings)
	for d := range next {
		o := &c.Over[d]
		if math.IsInf(o.count(), 1) {
			continue
		}
		if float64(next[d])+1 < o.From+o.count() { // From is 0 for a list
			next[d]++
			break
		}
		next[d] = float32(o.From)
	}
	return next
}
