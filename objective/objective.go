// Package objective defines the loss functions that workers minimise. Each loss is written once, as a forward formula
// over the named columns of a batch, and package tape differentiates it. The package does not depend on models, data
// sets or the clock.
//
// Logits may arrive as float32, but all arithmetic from the logits to the gradient is in float64, in example order.
// Finite logits up to ±10⁴ give finite losses and gradients.
package objective

import (
	"errors"
	"fmt"
	"slices"

	"tributary/internal/base/mistake"
	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// Config selects a job's objective and its hyperparameters. The zero value selects cross-entropy.
type Config struct {
	Rule  string         `json:"rule" yaml:"rule"`
	Hyper map[string]any `json:"hyper,omitempty" yaml:"hyper,omitempty"`
	// Past is the path of the model trained on the earlier tasks, for continual-learning objectives. New does not read
	// the file.
	Past string `json:"past,omitempty" yaml:"past,omitempty"`
	// Ranks lists the ranks that use the objective; the others use cross-entropy. If Ranks is nil, all ranks use it.
	Ranks []int `json:"ranks,omitempty" yaml:"ranks,omitempty,flow"`
}

// IsZero reports whether no field is set, which selects cross-entropy.
func (c Config) IsZero() bool {
	return c.Rule == "" && len(c.Hyper) == 0 && c.Past == "" && len(c.Ranks) == 0
}

// Def defines a named objective for [Register].
type Def struct {
	Name  string
	Doc   string // one sentence
	Paper string // citation of the source
	// Formula documents the computation in plain text, with formulas indented by four spaces.
	Formula string
	// Notes explain what the objective is for, and where it differs from the paper or its code.
	Notes  []string
	Hypers []optim.Hyper
	// Columns names the columns that a batch needs besides `logits` and `labels`. Each holds per-example values from
	// the data, or the model's logits for copies of the examples.
	Columns []string
	// Optional names per-example columns that the objective reads if the data have them.
	Optional []string
	// Classes is the number of classes that the data must have. 0 allows any number.
	Classes int
	// Loss computes the loss. It returns a column of per-example losses, whose weighted mean is minimised, or a scalar
	// if the examples depend on each other.
	Loss func(b *Batch) tape.Value
	// Draw samples the batches of an objective whose examples belong together. If it is nil, examples are sampled
	// independently.
	Draw Draw
	// Needs describes, for error messages, which examples a rank must have for Draw to form a batch.
	Needs string
	// Against computes the objective that an adversarial attack maximises, from the column [Adversarial]. If it is nil,
	// no adversarial examples are made. An objective that sets it must take the hyperparameters of [attack].
	Against func(b *Batch) tape.Value
	// Transforms is set if the objective can read the model's logits for transformed copies of the examples.
	Transforms *Transforms
	// Same reports whether the objective equals cross-entropy for the hyperparameters v, so that the model's built-in
	// loss can be used. nil means never.
	Same func(v optim.Values) bool
	// Own returns the objective's own tensors for data with the given number of classes; nil means none. Each is also a
	// column of the batch. The formula updates those that are buffers with [Batch.Set].
	Own func(v optim.Values, classes int) []layout.Tensor
	// Encoder is set if the model outputs features instead of class logits.
	Encoder *Encoder
	// Start initializes the objective's own tensors from the first batch. If it is nil, they are initialized from the
	// seed.
	Start func(b *Batch)
	// Answer converts the model's outputs to the class logits that evaluation and prediction use. It sees no other data
	// columns. If it is nil, the outputs are used unchanged.
	Answer func(b *Batch) tape.Value
	// Memory returns the initial value of a number that the objective keeps for each example, in the column [Memory],
	// and updates in each batch. If it is nil, the objective keeps none.
	Memory func(v optim.Values) float64
	// Past returns the continual-learning state to save with a model that has the given number of parameters; nil means
	// none. The batch then has the column `parameters` and, after the first task, the column `past` and these tensors.
	Past func(v optim.Values, parameters int) []layout.Tensor
	// Remember updates the continual-learning state now at the end of the task t.
	Remember func(v optim.Values, t *Ended, now [][]float64)
	// Shadow returns the reference or target model that the formula needs, with the update schedule that applies unless
	// optimizer.shadow overrides it. A spec with only Reference set keeps the initial parameters. A nil function or a
	// zero spec means that the formula needs no such model.
	Shadow func(v optim.Values) optim.ShadowSpec
	// Policy is set if the examples are sampled from an environment (package world).
	Policy *Policy
	// Metrics are what the objective is meant to improve. A job reports them first, before accuracy and test loss.
	Metrics []Metric
	// Problem holds the extra declarations of multi-player games, graph learning and decision problems.
	Problem
	// Unweighted is true if the formula ignores example weights.
	Unweighted bool
	// Estimate is true if the formula's value is only a surrogate for the gradient, not a loss. Update rules that use
	// the loss value reject such an objective.
	Estimate bool
	// Signed is true if the loss can be negative. Update rules that use the loss value assume a minimum of 0.
	Signed bool
	// Flat is true if the loss has no second derivative. Update rules that need one reject it.
	Flat bool
	// Constant is true if the objective has no gradient, so it can evaluate models but not train them.
	Constant bool
	// Library is true if the objective needs columns that the built-in worker does not provide. Only custom Go workers
	// can use it.
	Library bool
	// Hidden is true for objectives that exist for tests. They work, but [Names] omits them.
	Hidden bool
}

// These errors are returned by [New]. Match them with errors.Is.
var (
	// ErrUnknown means that no objective has the given name.
	ErrUnknown = mistake.UnknownName.Wrap(errors.New("unknown objective"))
	// ErrHyper means that a hyperparameter is unknown or out of range.
	ErrHyper = optim.ErrHyper
)

// registry is global so that adding an objective touches no other file.
var registry optim.Registry[Def]

// Register adds an objective. It panics if d is incomplete or its name is taken.
func Register(d Def) {
	if d.Loss == nil {
		panic(fmt.Sprintf("objective: %q has no formula", d.Name))
	}
	registry.Add(d.Name, d.Hidden, d.Hypers, d)
}

// Lookup returns the definition of the named objective and reports whether it exists.
func Lookup(name string) (Def, bool) { return registry.Lookup(name) }

// Names returns the names of all registered objectives that are not hidden, in alphabetical order.
func Names() []string { return registry.Names() }

// Loss is an objective with validated hyperparameters, which computes the loss and gradients of one batch at a time. It
// is not safe for concurrent use. Later batches of the same shape allocate nothing.
type Loss struct {
	Def
	batch  Batch
	by     []tape.Value
	grads  []tape.Value
	double []tape.Value
	slope  []float32 // scratch of Attack
}

// New returns the objective that c selects. The error lists every invalid hyperparameter.
func New(c Config) (*Loss, error) {
	d, ok := Lookup(c.Rule)
	if !ok {
		return nil, fmt.Errorf("%w %q: %s", ErrUnknown, c.Rule, Suggest(c.Rule))
	}
	v, err := (&optim.Def{Name: d.Name, Hypers: d.Hypers}).Resolve(c.Hyper)
	if err != nil {
		return nil, err
	}
	if e := d.Encoder; e != nil && e.Queue != nil && e.Queue(v) == 0 {
		d.Memory = nil
	}
	return &Loss{Def: d, batch: Batch{Hyper: v}}, nil
}

// Hyper returns the validated hyperparameters.
func (l *Loss) Hyper() optim.Values { return l.batch.Hyper }

// Begin discards the previous batch and starts a new one with the given labels, which may be nil. labels must not
// change before the next Begin.
func (l *Loss) Begin(labels []int) {
	l.batch.tape.Reset()
	l.batch.Labels, l.batch.columns = labels, l.batch.columns[:0]
}

// At sets the identity of the current batch, which seeds the objective's random draws. It applies until the next call
// of At.
func (l *Loss) At(m Moment) { l.batch.moment = m }

// Column adds a named rows×cols column to the current batch. data must not change before the next Begin.
func (l *Loss) Column(name string, rows, cols int, data []float64) {
	l.batch.columns = append(l.batch.columns, column{name, l.batch.tape.Matrix(rows, cols, data)})
}

// Take returns the loss of the current batch, and its gradients with respect to the columns named in by. The gradients
// are valid until the next Begin.
func (l *Loss) Take(by ...string) (loss float64, grads []tape.Value) {
	l.by = l.by[:0]
	for _, name := range by {
		l.by = append(l.by, l.batch.Get(name))
	}
	y := l.batch.mean(l.Loss(&l.batch))
	l.grads = tape.Grad(l.grads[:0], y, l.by...)
	return y.Float(), l.grads
}

// Plain returns the mean cross-entropy of the current batch. It is reported for objectives whose own value is not a
// loss.
func (l *Loss) Plain() float64 { return l.batch.mean(l.batch.crossEntropy()).Float() }

// Along returns Hessian-vector products: the directional derivatives, along vectors, of the gradients from the last
// Take. It takes one vector per gradient, of the same shape. The results are valid until the next Begin.
func (l *Loss) Along(vectors ...[]float64) []tape.Value {
	slope := l.batch.tape.Number(0)
	for i, g := range l.grads {
		slope = slope.Add(g.Mul(l.batch.tape.Matrix(g.Rows(), g.Cols(), vectors[i])).Sum())
	}
	l.double = tape.Grad(l.double[:0], slope, l.by...)
	return l.double
}

// Batch is the input of an objective's formula: the named columns of one batch, its labels and the hyperparameters.
type Batch struct {
	Hyper   optim.Values
	Labels  []int // class of each example
	Shape   Shape // describes the environment, if the job has one
	tape    tape.Tape
	columns []column
	inner   []tape.Value // scratch of grad
	moment  Moment
	work    []tape.Value // scratch of a formula
}

type column struct {
	name string
	tape.Value
}

// Get returns the named column. It panics if the batch has no such column; an objective's required columns are
// validated when the job is submitted.
func (b *Batch) Get(name string) tape.Value { return b.columns[b.find(name)].Value }

func (b *Batch) find(name string) int {
	i := slices.IndexFunc(b.columns, func(c column) bool { return c.name == name })
	if i < 0 {
		panic(mistake.MissingColumn(name))
	}
	return i
}

// Has reports whether the batch has the named column.
func (b *Batch) Has(name string) bool {
	return slices.ContainsFunc(b.columns, func(c column) bool { return c.name == name })
}

// Float returns the value of the named numeric hyperparameter.
func (b *Batch) Float(name string) float64 { return b.Hyper.Float(name) }

// mean returns the mean of the column v, weighted by the examples' weights if the batch has any. It returns a single
// number unchanged.
func (b *Batch) mean(v tape.Value) tape.Value {
	switch {
	case v.Rows() == 1 && len(b.Labels) != 1:
		return v
	case !b.Has("weights"):
		return v.Mean()
	}
	w := b.Get("weights")
	sum := w.Detach().Sum()
	if sum.Float() == 0 {
		return v.Detach().Scale(0).Sum()
	}
	return w.Detach().Mul(v).Sum().Div(sum)
}
