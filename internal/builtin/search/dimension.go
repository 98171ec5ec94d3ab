package search

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Dimension is one dimension of a search space: a field of the job file, with the numeric range or the list of values to
// try.
type Dimension struct {
	Field string  `json:"field" yaml:"field"`
	From  float64 `json:"from,omitempty" yaml:"from,omitempty"`
	To    float64 `json:"to,omitempty" yaml:"to,omitempty"`
	// Log searches the range on a logarithmic scale, so that 0.001 to 0.01 counts as much as 0.01 to 0.1.
	Log    bool    `json:"log,omitempty" yaml:"log,omitempty"`
	Whole  bool    `json:"whole,omitempty" yaml:"whole,omitempty"`
	Values []Value `json:"values,omitempty" yaml:"values,omitempty"`
}

// Value is one of the listed values of a [Dimension], as text in the syntax of a job file.
type Value string

// UnmarshalText stores the text b unchanged.
func (v *Value) UnmarshalText(b []byte) error { *v = Value(b); return nil }

// forms is the error text that shows the valid forms of a range.
const forms = "want a range such as 0.001..1, or values such as adamw,lion"

// ParseDimension parses text of the form FIELD=FROM..TO or FIELD=A,B,C. A positive range whose end is at least ten
// times its start gets a logarithmic scale. The prefix "linear:" or "log:" before the range sets the scale explicitly.
func ParseDimension(text string) (Dimension, error) {
	field, of, ok := strings.Cut(text, "=")
	o := Dimension{Field: strings.TrimSpace(field)}
	if !ok || o.Field == "" {
		return o, fmt.Errorf("%q: want FIELD=RANGE, such as optimizer.hyper.lr=0.001..1", text)
	}
	scale := ""
	if word, rest, ok := strings.Cut(of, ":"); ok && (word == "log" || word == "linear") {
		scale, of = word, rest
	}
	if from, to, ok := strings.Cut(of, ".."); ok && !strings.ContainsAny(of, "[/") {
		var errs [2]error
		o.From, errs[0] = strconv.ParseFloat(strings.TrimSpace(from), 64)
		o.To, errs[1] = strconv.ParseFloat(strings.TrimSpace(to), 64)
		if errors.Join(errs[:]...) != nil || strings.Contains(of, "...") { // 0.01...1 could end at 1 or at .1
			return o, fmt.Errorf("%q: %s", of, forms)
		}
		o.Log = scale == "log" || scale == "" && o.From > 0 && o.To >= 10*o.From
		return o, o.Check()
	}
	for _, v := range split(of) {
		if v == "" {
			return o, fmt.Errorf("%q has an empty value: %s", of, forms)
		}
		o.Values = append(o.Values, Value(v))
	}
	return o, o.Check()
}

// split cuts at the commas outside of brackets.
func split(text string) (parts []string) {
	depth, from := 0, 0
	for i, r := range text + "," {
		switch {
		case r == '[' || r == '{':
			depth++
		case r == ']' || r == '}':
			depth--
		case r == ',' && depth <= 0:
			parts = append(parts, strings.TrimSpace(text[from:i]))
			from = i + 1
		}
	}
	return parts
}

// maxValues bounds a list.
const maxValues = 1000

// Check returns an error if the range or the list of values is invalid.
func (o *Dimension) Check() error {
	if len(o.Values) > 0 {
		if o.From != 0 || o.To != 0 || o.Log || o.Whole {
			return errors.New("has a range and values: want one of them")
		}
		for i, v := range o.Values {
			for _, w := range o.Values[:i] {
				if v == w {
					return fmt.Errorf("has %q twice", v)
				}
			}
		}
		switch n := len(o.Values); {
		case n == 1:
			return fmt.Errorf("%q is one value: %s", o.Values[0], forms)
		case n > maxValues:
			return fmt.Errorf("has %d values, want up to %d", n, maxValues)
		}
		return nil
	}
	switch d := o.To - o.From; {
	case !(max(math.Abs(o.From), math.Abs(o.To)) < math.MaxFloat32):
		return fmt.Errorf("%v to %v is no finite range: %s", o.From, o.To, forms)
	case d < 0:
		return fmt.Errorf("%v to %v is the wrong way round: want %v..%v", o.From, o.To, o.To, o.From)
	case d == 0:
		return fmt.Errorf("%v to %v has nothing to choose from: %s", o.From, o.To, forms)
	case o.Log && !(o.From > 1e-37):
		return fmt.Errorf("%v to %v has no logarithm: want a beginning above 0, such as %v..%v", o.From, o.To, o.To/1000, o.To)
	case o.Whole && (o.From != math.Trunc(o.From) || o.To != math.Trunc(o.To) || max(-o.From, o.To) > 1<<24):
		return fmt.Errorf("%v to %v: want whole numbers up to %d", o.From, o.To, 1<<24)
	}
	return nil
}

// At maps a coordinate x in [0, 1] to a setting as the [Table] stores it: a number in the range, rounded to a few
// significant digits, or an index into the list of values.
func (o *Dimension) At(x float64) float32 {
	if n := len(o.Values); n > 0 {
		return float32(min(n-1, int(x*float64(n))))
	}
	x = min(max(x, 0), 1)
	v := o.From + x*(o.To-o.From)
	if o.Log {
		v = o.From * math.Pow(o.To/o.From, x)
	}
	if o.Whole {
		return float32(min(max(math.Round(v), o.From), o.To))
	}
	short, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', digits, 64), 64)
	return float32(min(max(short, o.From), o.To))
}

// digits of a setting that is not whole: float32, in which the history is stored, keeps them.
const digits = 4

// Point maps a setting to its coordinate in [0, 1], the inverse of At. A listed value maps to the middle of its
// interval.
func (o *Dimension) Point(setting float32) float64 {
	v := float64(setting)
	switch n := len(o.Values); {
	case n > 0:
		return (v + 0.5) / float64(n)
	case o.Log:
		return min(max(math.Log(v/o.From)/math.Log(o.To/o.From), 0), 1)
	}
	return min(max((v-o.From)/(o.To-o.From), 0), 1)
}

// Text formats a setting as it is written in a job file.
func (o *Dimension) Text(setting float32) string {
	if len(o.Values) > 0 {
		return string(o.Values[min(max(int(setting), 0), len(o.Values)-1)])
	}
	if o.Whole {
		return strconv.FormatFloat(float64(setting), 'f', 0, 32)
	}
	if x := math.Abs(float64(setting)); x >= 1e6 && x < 1e15 { // A script may parse it as an integer.
		return strconv.FormatFloat(float64(setting), 'f', -1, 32)
	}
	return strconv.FormatFloat(float64(setting), 'g', -1, 32)
}
