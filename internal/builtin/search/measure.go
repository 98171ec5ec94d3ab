package search

import (
	"fmt"
	"strconv"
	"strings"
)

// Limit is a constraint on a measure of a trial, such as "seconds < 20". It is always an upper bound, because a [Table]
// negates the measures for which higher is better: "accuracy > 0.9" is stored as -accuracy < -0.9.
type Limit struct {
	Measure string
	Most    float64
}

// UnmarshalText parses a limit such as "seconds < 20" or "accuracy > 0.9". It stores a lower limit as an upper limit on
// the negated measure.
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

// MarshalText formats the limit as String does.
func (l Limit) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// String formats the limit as it is written in a job file, such as "accuracy > 0.9".
func (l Limit) String() string {
	if name, sign := Shown(l.Measure); sign < 0 {
		return fmt.Sprint(name, " > ", -l.Most)
	}
	return fmt.Sprint(l.Measure, " < ", l.Most)
}

// Shown converts the name of a measure in a [Table] to its display name, and returns the factor that converts its
// values. For "-accuracy" it returns "accuracy" and −1.
func Shown(measure string) (name string, sign float64) {
	if name, ok := strings.CutPrefix(measure, "-"); ok {
		return name, -1
	}
	return measure, 1
}

// Missed returns by how much x exceeds the limit, relative to the limit's magnitude (absolute if the limit is 0). The
// result is at most 0 if x satisfies the limit.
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
