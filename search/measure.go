package search

import (
	"fmt"
	"strconv"
	"strings"
)

// Limit is what a trial must keep, written as in "seconds < 20".
type Limit struct {
	Measure string
	Most    float64
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Limit) UnmarshalText(b []byte) error {
	name, most, ok := strings.Cut(string(b), "<")
	x, err := strconv.ParseFloat(strings.TrimSpace(strings.TrimPrefix(most, "=")), 64)
	if !ok || err != nil || x-x != 0 {
		return fmt.Errorf("%q: want a measure and its limit, such as seconds < 20", b)
	}
	*l = Limit{strings.TrimSpace(name), x}
	return nil
}

// MarshalText implements encoding.TextMarshaler.
func (l Limit) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// String is the limit as people write it.
func (l Limit) String() string { return l.Measure + " < " + strconv.FormatFloat(l.Most, 'g', -1, 64) }

// Missed is by how much a value is above the limit, as a share of it; at most 0 if it keeps it.
func (l *Limit) Missed(x float64) float64 {
	if l.Most == 0 {
		return x
	}
	d := (x - l.Most) / l.Most
	if l.Most < 0 {
		d = -d
	}
	return d
}
