package search

import (
	"fmt"
	"strconv"
	"strings"
)

// Limit is what a trial must keep, written as in "seconds < 20". "accuracy > 0.9" is held as
// -accuracy < -0.9, since a table has measures that are better the higher negated.
type Limit struct {
	Measure string
	Most    float64
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (l *Limit) UnmarshalText(b []byte) error {
	name, most, ok := strings.Cut(string(b), "<")
	least := !ok
	if least {
		name, most, ok = strings.Cut(string(b), ">")
	}
	x, err := strconv.ParseFloat(strings.TrimSpace(strings.TrimPrefix(most, "=")), 64)
	if !ok || err != nil || x-x != 0 {
		return fmt.Errorf("%q: want a measure and its limit, such as seconds < 20 or accuracy > 0.9", b)
	}
	if *l = (Limit{strings.TrimSpace(name), x}); least {
		*l = Limit{"-" + l.Measure, -x}
	}
	return nil
}

// MarshalText implements encoding.TextMarshaler.
func (l Limit) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// String is the limit as people write it.
func (l Limit) String() string {
	if name, sign := Shown(l.Measure); sign < 0 {
		return fmt.Sprint(name, " > ", -l.Most)
	}
	return fmt.Sprint(l.Measure, " < ", l.Most)
}

// Shown is a measure of a table as people know it, and the factor that gives its values: -accuracy
// is accuracy times −1.
func Shown(measure string) (name string, sign float64) {
	if name, ok := strings.CutPrefix(measure, "-"); ok {
		return name, -1
	}
	return measure, 1
}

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
