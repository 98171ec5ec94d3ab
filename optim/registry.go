package optim

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/hbollon/go-edlib"

	"tributary/internal/base/mistake"
)

// Hyper describes one hyper-parameter of a rule.
type Hyper struct {
	Name string
	// Default is a float64, an int, a bool, a Pair, a List, Patterns, a string (one of Choices)
	// or Settings; a value given for the hyper-parameter must be of the same kind.
	Default any
	// Min and Max bound the value, both included; each of a pair's or list's values.
	// They do not apply to the other kinds.
	Min, Max float64
	Doc      string
	// Choices lists the allowed values of a string. If it is nil, New32 validates the value.
	Choices []string
}

// Settings are hyper-parameters of a rule inside another one, such as the base
// rule of SAM.
type Settings map[string]any

// Pair is the value of a hyper-parameter with two numbers, such as betas.
type Pair [2]float64

// List is the value of a hyper-parameter with any count of numbers, such as one per
// rank.
type List []float64

// Below1 is the largest number below one: the Max of decay rates, which must
// not reach one.
const Below1 = 1 - 0x1p-53

// inf is the Max of hyper-parameters without an upper bound.
var inf = math.Inf(1)

// Range describes the allowed values of h in words, for documentation and error messages.
func (h Hyper) Range() string {
	switch h.Default.(type) {
	case bool:
		return "true or false"
	case string:
		if h.Choices != nil {
			return "one of " + strings.Join(h.Choices, ", ")
		}
		return "a word"
	case Patterns:
		return "a list of patterns of tensors"
	case Settings:
		return "hyper-parameters by name"
	}
	s := "any number"
	switch {
	case h.Max == Below1:
		s = fmt.Sprintf("%v or more, below 1", h.Min)
	case !math.IsInf(h.Max, 1) && !math.IsInf(h.Min, -1):
		s = fmt.Sprintf("%v to %v", h.Min, h.Max)
	case !math.IsInf(h.Min, -1):
		s = fmt.Sprintf("%v or more", h.Min)
	}
	switch h.Default.(type) {
	case int:
		s = "whole numbers, " + s
	case Pair:
		s = "two numbers, each " + s
	case List:
		s = "a list of numbers, each " + s
	}
	return s
}

// Values are the hyper-parameters of a rule, complete and checked: every
// declared name is present, in the kind of its default.
type Values map[string]any

// Float returns the value of a numeric hyper-parameter. It panics if the rule declares no such number.
func (v Values) Float(name string) float64 { return v[name].(float64) }

// Int returns the value of an integer hyper-parameter. It panics if the rule declares no such integer.
func (v Values) Int(name string) int { return v[name].(int) }

// Bool returns the value of a boolean hyper-parameter. It panics if the rule declares no such boolean.
func (v Values) Bool(name string) bool { return v[name].(bool) }

// Pair returns the two numbers of a hyper-parameter such as betas. It panics if the rule declares no such pair.
func (v Values) Pair(name string) (a, b float64) {
	p := v[name].(Pair)
	return p[0], p[1]
}

// List returns a list of numbers. It panics if the rule declares none of that name.
func (v Values) List(name string) []float64 { return v[name].(List) }

// String returns the value of a string hyper-parameter. It panics if the rule declares no such string.
func (v Values) String(name string) string { return v[name].(string) }

// Settings returns hyper-parameters of an inner rule, still to be checked. It
// panics if the rule declares none of that name.
func (v Values) Settings(name string) Settings { return v[name].(Settings) }

// Def is the definition of a named update rule: its documentation, hyper-parameters and constructors.
type Def struct {
	Name  string
	Doc   string // one sentence
	Paper string // where the rule comes from
	// Formula describes the rule in plain text, with formulas indented by four spaces.
	Formula string
	// Differs says where it differs from the paper and from public implementations.
	Differs []string
	Hypers  []Hyper
	// New32 and New64 make the rule from checked values. They return an error
	// for combinations of values that make no sense.
	New32 func(Values) (Rule[float32], error)
	New64 func(Values) (Rule[float64], error)
	// Numerics is the numerics version in which the rule's own results last changed, or 0 if they never have.
	Numerics int
	// Hidden omits the rule from all lists. Hidden rules are for simulations and tests, except for [External].
	Hidden bool
	// LR returns the base learning rate for the schedule. If LR is nil, the base rate is the hyper-parameter lr, or 1
	// if there is none, which makes the schedule a multiplier.
	LR func(Values) (float64, error)
}

// BaseLR returns the base learning rate of the rule with the given values.
func (d *Def) BaseLR(v Values) (float64, error) {
	if d.LR != nil {
		return d.LR(v)
	}
	if lr, ok := v["lr"].(float64); ok {
		return lr, nil
	}
	return 1, nil
}

// Errors of this package's look-ups; match them with errors.Is.
var (
	// ErrUnknownRule is returned if no update rule has the requested name.
	ErrUnknownRule = mistake.UnknownName.Wrap(errors.New("unknown optimizer"))
	// ErrHyper is returned if a hyper-parameter is unknown, has the wrong type or is out of range.
	ErrHyper = errors.New("bad hyper-parameter")
)

// HyperError is a problem of one hyper-parameter. It wraps [ErrHyper].
type HyperError struct {
	Rule, Name string
	Text       string // the whole message
}

// Error returns the error's text.
func (e *HyperError) Error() string { return e.Text }

// Unwrap returns [ErrHyper], so that errors.Is matches it.
func (e *HyperError) Unwrap() error { return ErrHyper }

// within turns problems of an inner rule's hyper-parameters into problems of
// the hyper-parameter of rule that holds them.
func within(rule, name string, err error) error {
	if many := mistake.Split(err); many != nil {
		var errs []error
		for _, e := range many {
			errs = append(errs, within(rule, name, e))
		}
		return mistake.Join(errs...)
	}
	text := fmt.Sprintf("%s: %s: %v", rule, name, err)
	if h := (*HyperError)(nil); errors.As(err, &h) {
		name += "." + h.Name
	}
	return mistake.Of(err).Wrap(&HyperError{rule, name, text})
}

// registry is the one piece of global state: a rule is one file, which
// registers itself in its init, so that adding a rule touches no other file.
var registry Registry[Def]

// Register adds a rule. It panics if d is incomplete or its name is taken:
// both are mistakes in the program.
func Register(d Def) {
	if d.New32 == nil || d.New64 == nil {
		panic(fmt.Sprintf("optim: optimizer %q is incomplete", d.Name))
	}
	registry.Add(d.Name, d.Hidden, d.Hypers, d)
}

// Lookup returns the definition of a rule.
func Lookup(name string) (Def, bool) { return registry.Lookup(name) }

// Names returns the names of all update rules that are not hidden, in alphabetical order.
func Names() []string { return registry.Names() }

// New makes the named rule. hyper may hold numbers of any Go type, booleans,
// and slices of two numbers; what it leaves out takes its default. All
// problems are reported together.
func New[T Float](name string, hyper map[string]any) (Rule[T], error) {
	d, ok := Lookup(name)
	if !ok {
		return nil, fmt.Errorf("%w %q: %s", ErrUnknownRule, name, Suggest(name, Names()))
	}
	v, err := d.Resolve(hyper)
	if err != nil {
		return nil, err
	}
	if f, ok := any(d.New32).(func(Values) (Rule[T], error)); ok {
		return f(v)
	}
	if f, ok := any(d.New64).(func(Values) (Rule[T], error)); ok {
		return f(v)
	}
	return nil, fmt.Errorf("optimizer %q: no version for elements of type %T", name, T(0))
}

// Resolve checks hyper against the definition and fills in the defaults. All
// problems are joined, in alphabetical order of the names.
func (d *Def) Resolve(hyper map[string]any) (Values, error) {
	v := make(Values, len(d.Hypers))
	known := make([]string, 0, len(d.Hypers))
	for _, h := range d.Hypers {
		v[h.Name] = h.Default
		known = append(known, h.Name)
	}
	given := make([]string, 0, len(hyper))
	for n := range hyper {
		given = append(given, n)
	}
	slices.Sort(given)
	var errs []error
	for _, n := range given {
		i := slices.Index(known, n)
		if i < 0 {
			text := fmt.Sprintf("%s has no %q: %s", d.Name, n, Suggest(n, known))
			if len(known) == 0 {
				text = fmt.Sprintf("%s has no hyper-parameters: leave out %q", d.Name, n)
			}
			errs = append(errs, mistake.UnknownHyper.Wrap(&HyperError{d.Name, n, text}))
			continue
		}
		x, err := d.Hypers[i].check(hyper[n])
		if err != nil {
			errs = append(errs, &HyperError{d.Name, n, fmt.Sprintf("%s: %v", d.Name, err)})
			continue
		}
		v[n] = x
	}
	if len(errs) > 0 {
		return nil, mistake.Join(errs...)
	}
	return v, nil
}

// check returns x as the kind of h.Default if it is one and is in range.
func (h Hyper) check(x any) (any, error) {
	bad := fmt.Errorf("%s: want %s, got %v", h.Name, h.Range(), x)
	if text, ok := x.(string); ok { // "1e-3" looks like a number without its quotes
		bad = fmt.Errorf("%s: want %s, got the text %q", h.Name, h.Range(), text)
	}
	switch h.Default.(type) {
	case bool:
		if b, ok := x.(bool); ok {
			return b, nil
		}
	case float64:
		if f, ok := h.number(x); ok {
			return f, nil
		}
	case int:
		if f, ok := h.number(x); ok && f == math.Trunc(f) && math.Abs(f) <= math.MaxInt32 {
			return int(f), nil
		}
	case Pair:
		if l, ok := h.list(x); ok && len(l) == 2 {
			return Pair{l[0], l[1]}, nil
		}
	case List:
		if l, ok := h.list(x); ok {
			return l, nil
		}
	case string:
		if w, ok := x.(string); ok && (h.Choices == nil || slices.Contains(h.Choices, w)) {
			return w, nil
		} else if ok {
			return nil, fmt.Errorf("%s: %s", h.Name, NoneOf(w, h.Choices))
		}
	case Patterns:
		if ps, ok := patternsOf(x); ok {
			return ps, nil
		}
	case Settings:
		switch m := x.(type) {
		case Settings:
			return m, nil
		case map[string]any:
			return Settings(m), nil
		}
	}
	return nil, bad
}

// list is x as numbers in range.
func (h Hyper) list(x any) (List, bool) {
	var list []any
	switch x := x.(type) {
	case Pair:
		list = []any{x[0], x[1]}
	case [2]float64:
		list = []any{x[0], x[1]}
	case List:
		for _, f := range x {
			list = append(list, f)
		}
	case []float64:
		for _, f := range x {
			list = append(list, f)
		}
	case []any:
		list = x
	default:
		return nil, false
	}
	l := make(List, len(list))
	for i, e := range list {
		f, ok := h.number(e)
		if !ok {
			return nil, false
		}
		l[i] = f
	}
	return l, true
}

func (h Hyper) number(x any) (float64, bool) {
	var f float64
	switch x := x.(type) {
	case float64:
		f = x
	case float32:
		f = float64(x)
	case int:
		f = float64(x)
	case int64:
		f = float64(x)
	case uint64:
		f = float64(x)
	default:
		return 0, false
	}
	// NaN fails both comparisons.
	return f, f >= h.Min && f <= h.Max && !math.IsInf(f, 0)
}

// Suggest returns the end of an error message about an unknown word: "did you mean" with the closest known word, or the
// list of known words if none is close.
func Suggest(word string, known []string) string {
	if best := nearest(word, known); best != "" {
		return fmt.Sprintf("did you mean %q?", best)
	}
	return "want one of " + strings.Join(known, ", ")
}

// NoneOf returns an error text which states that word is not one of the known words, and suggests the closest one if it
// is similar.
func NoneOf(word string, known []string) string {
	text := fmt.Sprintf("%q is none of %s", word, strings.Join(known, ", "))
	if best := nearest(word, known); best != "" {
		text += fmt.Sprintf(": did you mean %q?", best)
	}
	return text
}

// nearest is the known word that differs least, in whatever case, of those that
// differ in about a third of the letters or begin alike (batch_size and batch); "" if
// there is none.
func nearest(word string, known []string) string {
	best, dist := "", math.MaxInt
	word = strings.ToLower(strings.Map(func(r rune) rune {
		if r >= '！' && r <= '～' { // full-width forms, as East Asian keyboards type them
			return r - '！' + '!'
		}
		return r
	}, word))
	for _, k := range known {
		low := strings.ToLower(k)
		d := edlib.OSADamerauLevenshteinDistance(word, low) // A swap of two neighbouring letters counts as one edit.
		begins := min(len(word), len(low)) >= 3 && (strings.HasPrefix(word, low) || strings.HasPrefix(low, word))
		if d < dist && (d < len(word)/3+2 || begins) {
			best, dist = k, d
		}
	}
	return best
}
