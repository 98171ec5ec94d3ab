package aggregate

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/mistake"
	"tributary/optim"
)

// These constants select how contributions are weighted.
const (
	ByUniform  = "uniform"  // all alike
	ByExamples = "examples" // by the reported number of examples
)

// Bys lists the valid values of [Config.By], which selects how contributions are weighted.
var Bys = []string{ByUniform, ByExamples}

// Config says which rule combines the contributions of a job. The zero value is
// the mean by examples.
type Config struct {
	Rule string `json:"rule" yaml:"rule"`
	// By is one of [Bys], or empty for the rule's default. Robust rules default to equal weights, because contributors
	// report their own example counts.
	By    string         `json:"by,omitempty" yaml:"by,omitempty"`
	Hyper map[string]any `json:"hyper,omitempty" yaml:"hyper,omitempty"`
	// Clip bounds the norm of each contribution over the whole model before the rule sees it. Zero disables clipping.
	Clip float64 `json:"clip,omitempty" yaml:"clip,omitempty"`
}

// Name returns the name of the aggregation rule, which is "mean" by default.
func (c Config) Name() string { return cmp.Or(c.Rule, "mean") }

// Weighs returns how contributions are weighted: c.By, or the rule's default if c.By is empty.
func (c Config) Weighs() string {
	if d, ok := Lookup(c.Name()); ok && c.By == "" {
		return d.By
	}
	return c.By
}

// Def is the definition of a named aggregation rule: its documentation, hyper-parameters and constructors.
type Def struct {
	Name  string
	Doc   string // one sentence
	Paper string // where the rule comes from
	// Formula describes the rule in one paragraph.
	Formula string
	// Notes say what the rule assumes, how examples weigh, what it does not protect
	// against, and where it differs from the paper and from public implementations.
	Notes  []string
	Hypers []optim.Hyper
	// By is the default of Config.By. It is empty if the rule computes its own weights, and Config.By must then not be
	// set.
	By string
	// New constructs a rule that computes a weighted sum. New32 and New64 construct a rule with its own Combine. They
	// return an error for values that are invalid, or invalid for the job's number of ranks.
	New   func(Values) (Solver, error)
	New32 func(Values) (Rule[float32], error)
	New64 func(Values) (Rule[float64], error)
	// FromClients, if set, returns the defaults of the hyper-parameters that follow from how the clients of a federated
	// job train: their learning rate, proximal weight and momentum.
	FromClients func(lr, mu, momentum float64) map[string]any
	// Hidden omits the rule from all lists. Hidden rules are for tests.
	Hidden bool
}

// about is the text of a [Def] that rules of one kind share.
type about struct {
	formula string
	notes   []string
}

// Values holds the validated hyper-parameters of a rule, together with the job's settings that its constructor needs.
type Values struct {
	optim.Values
	By    string
	Ranks int // of the job; a step may have fewer contributions
}

// Errors of [New]; match them with errors.Is.
var (
	// ErrUnknownRule is returned if no aggregation rule has the requested name.
	ErrUnknownRule = mistake.UnknownName.Wrap(errors.New("unknown aggregation rule"))
	// ErrHyper is returned if a hyper-parameter is unknown or has an invalid value.
	ErrHyper = optim.ErrHyper
)

// registry is global so that adding a rule touches no other file.
var registry optim.Registry[Def]

// Register adds a rule. It panics if d is incomplete or its name is taken.
func Register(d Def) {
	if (d.New == nil) == (d.New32 == nil || d.New64 == nil) {
		panic(fmt.Sprintf("aggregate: rule %q is incomplete", d.Name))
	}
	registry.Add(d.Name, d.Hidden, d.Hypers, d)
}

// Lookup returns the definition of a rule.
func Lookup(name string) (Def, bool) { return registry.Lookup(name) }

// Names returns the names of all aggregation rules that are not hidden, in alphabetical order.
func Names() []string { return registry.Names() }

// New constructs the aggregation rule that c describes, for a job with the given number of ranks. The error joins all
// problems that it finds.
func New[T optim.Float](c Config, ranks int) (Rule[T], error) {
	c.Rule = c.Name()
	d, ok := Lookup(c.Rule)
	if !ok {
		return nil, fmt.Errorf("%w %q: %s", ErrUnknownRule, c.Rule, optim.Suggest(c.Rule, Names()))
	}
	var errs []error
	by := d.By
	switch {
	case c.By == "":
	case d.By == "":
		errs = append(errs, mistake.Inapplicable.Wrap(&optim.HyperError{Rule: d.Name, Name: "by", Text: "has no meaning for " + d.Name}))
	case !slices.Contains(Bys, c.By):
		errs = append(errs, mistake.UnknownChoice.Wrap(&optim.HyperError{Rule: d.Name, Name: "by", Text: optim.NoneOf(c.By, Bys)}))
	default:
		by = c.By
	}
	if !(c.Clip >= 0) || math.IsInf(c.Clip, 0) {
		errs = append(errs, &optim.HyperError{Rule: d.Name, Name: "clip", Text: fmt.Sprintf("want 0 or more, got %v", c.Clip)})
	}
	v, err := (&optim.Def{Name: d.Name, Hypers: d.Hypers}).Resolve(c.Hyper)
	if errs = append(errs, ofHyper(err)); errors.Join(errs...) != nil {
		return nil, mistake.Join(errs...)
	}
	values := Values{v, by, ranks}
	r, err := newRule[T](&d, values)
	if err == nil {
		err = r.Spec().checkNamed(ranks)
	}
	if err != nil {
		return nil, ofHyper(err)
	}
	if c.Clip > 0 {
		return clip(r, c.Clip), nil
	}
	return r, nil
}

func newRule[T optim.Float](d *Def, v Values) (Rule[T], error) {
	if d.New != nil {
		r, err := d.New(v)
		return weighted[T]{r}, err
	}
	if f, ok := any(d.New32).(func(Values) (Rule[T], error)); ok {
		return f(v)
	}
	if f, ok := any(d.New64).(func(Values) (Rule[T], error)); ok {
		return f(v)
	}
	return nil, fmt.Errorf("rule %q: no version for elements of type %T", d.Name, T(0))
}

// ofHyper says of problems of hyper-parameters where they are in a [Config].
func ofHyper(err error) error {
	if many, ok := err.(interface{ Unwrap() []error }); ok {
		var errs []error
		for _, e := range many.Unwrap() {
			errs = append(errs, ofHyper(e))
		}
		return errors.Join(errs...)
	}
	if h := (*optim.HyperError)(nil); errors.As(err, &h) {
		return &optim.HyperError{Rule: h.Rule, Name: "hyper." + h.Name, Text: h.Text}
	}
	return err
}

// checkNamed says which named rank there is not, or that none is left to contribute.
func (s *Spec) checkNamed(ranks int) error {
	named := map[int]bool{}
	for _, n := range s.Named {
		if n.Rank < 0 || n.Rank >= ranks || named[n.Rank] {
			return &optim.HyperError{Rule: s.Name, Name: n.Name, Text: fmt.Sprintf("%s: %s: want a rank of its own from 0 to %d, got %d", s.Name, n.Name, ranks-1, n.Rank)}
		}
		named[n.Rank] = true
	}
	if len(named) > 0 && len(named) >= ranks {
		return &optim.HyperError{Rule: s.Name, Name: s.Named[0].Name, Text: fmt.Sprintf("%s: no rank is left to contribute: the job has %d", s.Name, ranks)}
	}
	return nil
}

// fewRanks is the error of a rule that needs more ranks than the job has.
func fewRanks(rule string, f, need, have int) error {
	return &optim.HyperError{Rule: rule, Name: "f", Text: fmt.Sprintf("%s with f = %d needs %d ranks, the job has %d", rule, f, need, have)}
}
