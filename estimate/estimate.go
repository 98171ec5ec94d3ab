// Package estimate works out gradients from losses alone, for models that nobody can
// differentiate, or whose gradients take too much memory. The package knows no network,
// data set or clock. Its API may change.
//
// An estimate is a function of the parameters, the losses and the keys of its [Step]: a worker that
// computes it again gets the same bits.
package estimate

import (
	"errors"
	"fmt"

	"tributary/internal/seeded"
	"tributary/layout"
	"tributary/optim"
)

// Config says how a job estimates gradients. The zero value is that it computes them.
type Config struct {
	Rule  string         `json:"rule" yaml:"rule"`
	Hyper map[string]any `json:"hyper,omitempty" yaml:"hyper,omitempty"`
}

// IsZero reports whether nothing was chosen.
func (c Config) IsZero() bool { return c.Rule == "" && len(c.Hyper) == 0 }

// Def defines an estimate under a name.
type Def struct {
	Name  string
	Doc   string // one sentence
	Paper string // where it comes from
	// Formula is what it computes: plain text, formulas indented by four blanks.
	Formula string
	// Notes say what it is for, and where it differs from the paper or its code.
	Notes  []string
	Hypers []optim.Hyper
	// New makes it from checked values.
	New func(v optim.Values) (Method, error)
}

// Method is an estimate with its hyper-parameters. It has one of Weigh and Move.
type Method struct {
	Name string
	// Weigh returns the weights of random vectors whose sum is the gradient, and the loss:
	// nothing of the model's length passes through it, and the weights may travel in place of
	// the gradient.
	Weigh func(a Around, s *Step) (w []float64, loss float64)
	// Vectors is how many there are. Kind is theirs; with Unit each is divided by its length in
	// each tensor.
	Vectors int
	Kind    seeded.Kind
	Unit    bool
	// Move overwrites p.Grad and returns the loss.
	Move func(p *Point) (loss float64)
	// State is how many numbers a rank keeps from step to step; nil: none.
	State func(tensors []layout.Tensor) int
	// Losses is how many losses a rank takes in a step.
	Losses func(params, ranks int) int
	// Join is the aggregation rule that makes one gradient of those of all ranks; empty: the mean.
	Join string
	// JoinHyper are that rule's hyper-parameters.
	JoinHyper map[string]any
}

// Seeded reports whether the gradient is a sum of random vectors whose weights may travel in
// its place.
func (m *Method) Seeded() bool { return m.Weigh != nil && !m.Unit }

// Around are losses of one batch near the parameters.
type Around interface {
	// Here is the loss at the parameters.
	Here() float64
	// Loss is that at the parameters plus step times vector i.
	Loss(i int, step float64) float64
}

// Step says which estimate is asked for.
type Step struct {
	Update      uint64 // from 1
	Epoch       uint64 // of the batch
	Rank, Ranks int    // the rank that asks, of so many that see the same batch
	Rate        float64
}

// Errors of [New]; match them with errors.Is.
var (
	// ErrUnknown: no estimate has the name.
	ErrUnknown = errors.New("unknown estimate")
	// ErrHyper: a hyper-parameter is unknown or out of range.
	ErrHyper = optim.ErrHyper
)

// registry is global so that adding an estimate touches no other file.
var registry optim.Registry[Def]

// Register adds an estimate. It panics if d is incomplete or its name is taken.
func Register(d Def) {
	if d.New == nil {
		panic(fmt.Sprintf("estimate: %q is incomplete", d.Name))
	}
	registry.Add(d.Name, false, d.Hypers, d)
}

// Lookup returns the definition of an estimate.
func Lookup(name string) (Def, bool) { return registry.Lookup(name) }

// Names returns the names of all estimates, in alphabetical order.
func Names() []string { return registry.Names() }

// New makes the estimate of a job. All problems are joined.
func New(c Config) (*Method, error) {
	d, ok := Lookup(c.Rule)
	if !ok {
		return nil, fmt.Errorf("%w %q: %s", ErrUnknown, c.Rule, optim.Suggest(c.Rule, Names()))
	}
	v, err := (&optim.Def{Name: d.Name, Hypers: d.Hypers}).Resolve(c.Hyper)
	if err != nil {
		return nil, err
	}
	m, err := d.New(v)
	m.Name = d.Name
	return &m, err
}
