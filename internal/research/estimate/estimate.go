// Package estimate provides zeroth-order methods, which estimate gradients from loss values alone. They suit models
// that are not differentiable, or whose gradients need too much memory. The package does not depend on models, data
// sets or the clock.
//
// An estimate depends only on the parameters, the losses and the random keys of its [Step], so a worker that recomputes
// it gets the same bits.
package estimate

import (
	"errors"
	"fmt"

	"tributary/internal/base/mistake"
	"tributary/internal/base/seeded"
	"tributary/layout"
	"tributary/optim"
)

// Config selects how a job estimates gradients. The zero value means that the job computes exact gradients.
type Config struct {
	Rule  string         `json:"rule" yaml:"rule"`
	Hyper map[string]any `json:"hyper,omitempty" yaml:"hyper,omitempty"`
}

// IsZero reports whether no estimation method is configured.
func (c Config) IsZero() bool { return c.Rule == "" && len(c.Hyper) == 0 }

// Def defines a named gradient estimation method for [Register].
type Def struct {
	Name  string
	Doc   string // one sentence
	Paper string // citation of the source
	// Formula documents the computation in plain text, with formulas indented by four spaces.
	Formula string
	// Notes explain what the method is for, and where it differs from the paper or its code.
	Notes  []string
	Hypers []optim.Hyper
	// New returns the method for the validated hyperparameters v.
	New func(v optim.Values) (Method, error)
}

// Method is a gradient estimation method with its hyperparameters applied. Exactly one of Weigh and Move is set.
type Method struct {
	Name string
	// Weigh returns the loss, and weights such that the weighted sum of random vectors is the gradient estimate. It
	// handles no model-sized vector, and a worker may send the weights instead of the gradient.
	Weigh func(a LossSurface, s *Step) (w []float64, loss float64)
	// Vectors is the number of random vectors, and Kind is their distribution. If Unit is true, each vector is
	// normalised to length 1 within each tensor.
	Vectors int
	Kind    seeded.Kind
	Unit    bool
	// Move overwrites p.Grad and returns the loss.
	Move func(p *Point) (loss float64)
	// State returns how many numbers a rank keeps between steps. nil means none.
	State func(tensors []layout.Tensor) int
	// Losses returns how many times a rank evaluates the loss in one step.
	Losses func(params, ranks int) int
	// Join names the aggregation rule that combines the estimates of all ranks. Empty means the mean.
	Join string
	// JoinHyper holds the hyperparameters of the rule Join.
	JoinHyper map[string]any
}

// Seeded reports whether the estimate is a weighted sum of seeded random vectors, so that a worker can send the weights
// instead of the gradient.
func (m *Method) Seeded() bool { return m.Weigh != nil && !m.Unit }

// LossSurface evaluates the loss of one batch at and near the current parameters.
type LossSurface interface {
	// Here returns the loss at the current parameters.
	Here() float64
	// Loss returns the loss at the current parameters plus step times random vector i.
	Loss(i int, step float64) float64
}

// Step identifies the update and the rank for which a gradient is estimated. Rate is the learning rate.
type Step struct {
	Update      uint64 // number of the update, from 1
	Epoch       uint64 // data epoch of the batch
	Rank, Ranks int    // this rank, and the number of ranks that see the same batch
	Rate        float64
}

// These errors are returned by [New]. Match them with errors.Is.
var (
	// ErrUnknown means that no estimation method has the given name.
	ErrUnknown = mistake.UnknownName.Wrap(errors.New("unknown estimate"))
	// ErrHyper means that a hyperparameter is unknown or out of range.
	ErrHyper = optim.ErrHyper
)

// registry is global so that adding an estimate touches no other file.
var registry optim.Registry[Def]

// Register adds an estimation method. It panics if d is incomplete or its name is taken.
func Register(d Def) {
	if d.New == nil {
		panic(fmt.Sprintf("estimate: %q is incomplete", d.Name))
	}
	registry.Add(d.Name, false, d.Hypers, d)
}

// Lookup returns the definition of the named estimation method and reports whether it exists.
func Lookup(name string) (Def, bool) { return registry.Lookup(name) }

// Names returns the names of all estimation methods, in alphabetical order.
func Names() []string { return registry.Names() }

// New returns the estimation method that c selects. The error lists every invalid hyperparameter.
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
