// Package objective holds what workers minimise: losses, each a formula over the named
// columns of a batch, written once, forwards. Package tape differentiates it. The package
// knows no network, data set or clock. Its API may change.
//
// Scores may come in float32; everything between scores and gradient is float64, one
// example after the other. Finite scores up to ±10⁴ give finite losses and gradients.
package objective

import (
	"errors"
	"fmt"
	"slices"

	"tributary/layout"
	"tributary/optim"
	"tributary/tape"
)

// Config says which objective a job has. The zero value is cross-entropy.
type Config struct {
	Rule  string         `json:"rule" yaml:"rule"`
	Hyper map[string]any `json:"hyper,omitempty" yaml:"hyper,omitempty"`
	// Past is the file of the model that the tasks before ended with, for objectives that keep
	// to it. New does not read it.
	Past string `json:"past,omitempty" yaml:"past,omitempty"`
	// Ranks are those that take the objective, all others cross-entropy; nil: all take it.
	Ranks []int `json:"ranks,omitempty" yaml:"ranks,omitempty,flow"`
}

// IsZero reports whether nothing was chosen.
func (c Config) IsZero() bool {
	return c.Rule == "" && len(c.Hyper) == 0 && c.Past == "" && len(c.Ranks) == 0
}

// Def defines an objective under a name.
type Def struct {
	Name  string
	Doc   string // one sentence
	Paper string // where it comes from
	// Formula is what it computes: plain text, formulas indented by four blanks.
	Formula string
	// Notes say what it is for, and where it differs from the paper or its code.
	Notes  []string
	Hypers []optim.Hyper
	// Columns are those that a batch must have beside `logits` and `labels`: numbers that the
	// data have of each example, or the scores of copies of it.
	Columns []string
	// Optional are numbers of each example that it reads if the data have them.
	Optional []string
	// Classes is how many the data must have; 0: any number.
	Classes int
	// Loss is the formula: a column with the loss of each example, whose mean by weight is
	// taken, or a single number if examples depend on each other.
	Loss func(b *Batch) tape.Value
	// Draw makes up batches of an objective for which examples belong together; nil: they are
	// drawn one by one.
	Draw Draw
	// Needs says what a rank must have for Draw, in words.
	Needs string
	// Against is what adversarial copies of the examples maximise, whose scores are the column
	// [Adversarial]; nil: there are none. It takes the hyper-parameters of [attack].
	Against func(b *Batch) tape.Value
	// Same says for which hyper-parameters it is cross-entropy, which models have themselves; nil:
	// for none.
	Same func(v optim.Values) bool
	// Own returns the tensors of the objective's own for data of so many classes; nil: none.
	// They are columns of the batch, too. Buffers among them become what [Batch.Set] says.
	Own func(v optim.Values, classes int) []layout.Tensor
	// Encoder is set if the model puts out features in place of the scores of classes.
	Encoder *Encoder
	// Start sets what of them follows from the first batch; nil: all follow from the seed.
	Start func(b *Batch)
	// Answer is the formula from the model's scores to those whose softmax are the
	// probabilities, which are evaluated and predicted; nil: they are the same. It sees no
	// further columns.
	Answer func(b *Batch) tape.Value
	// Memory is the first value of the number that the objective remembers for each example:
	// the column [Memory], which it sets anew; nil: it remembers nothing.
	Memory func(v optim.Values) float64
	// Past returns the tensors, beside its parameters, in which a finished model of so many
	// says what it needs of its tasks; nil: the objective keeps to no past. The formula then
	// has the columns parameters and, if there was a task before, past and these.
	Past func(v optim.Values, parameters int) []layout.Tensor
	// Remember brings these tensors up to date at the end of a task.
	Remember func(v optim.Values, t *Ended, now [][]float64)
	// Shadow returns the reference or target model that the formula needs: how it moves unless
	// optimizer.shadow says otherwise, or Reference alone for one that stays at the start. Nil
	// and the zero value mean that it needs none.
	Shadow func(v optim.Values) optim.ShadowSpec
	// Policy is set if the examples are sampled from a world.
	Policy *Policy
	// Problem is for games, graphs and decisions.
	Problem
	// Unweighted says that weights of examples mean nothing to the formula.
	Unweighted bool
	// Estimate says that the value is no loss: rules that use the loss refuse it.
	Estimate bool
	// Signed says that the loss falls below 0, where rules that use it take it to be at its least.
	Signed bool
	// Flat says that there is no second derivative: rules that need one refuse it.
	Flat bool
	// Constant says that there is no gradient either: it judges models and trains none.
	Constant bool
	// Library objectives take columns that the built-in worker does not have: they are for
	// workers of one's own, written in Go.
	Library bool
	// Hidden objectives work and are in no list: they serve tests.
	Hidden bool
}

// Errors of [New]; match them with errors.Is.
var (
	// ErrUnknown: no objective has the name.
	ErrUnknown = errors.New("unknown objective")
	// ErrHyper: a hyper-parameter is unknown or out of range.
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

// Lookup returns the definition of an objective.
func Lookup(name string) (Def, bool) { return registry.Lookup(name) }

// Names returns the names of all objectives that people choose from, in alphabetical order.
func Names() []string { return registry.Names() }

// Loss is an objective with its hyper-parameters, ready to be taken of batches. It is not
// safe for concurrent use. The same shapes again allocate nothing.
type Loss struct {
	Def
	batch  Batch
	by     []tape.Value
	grads  []tape.Value
	double []tape.Value
	slope  []float32 // scratch of Attack
}

// New makes the objective of a job. All problems are joined.
func New(c Config) (*Loss, error) {
	d, ok := Lookup(c.Rule)
	if !ok {
		return nil, fmt.Errorf("%w %q: %s", ErrUnknown, c.Rule, optim.Suggest(c.Rule, Names()))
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

// Hyper are the checked hyper-parameters.
func (l *Loss) Hyper() optim.Values { return l.batch.Hyper }

// Begin forgets the batch before. labels must not change before the next Begin; they may
// be nil.
func (l *Loss) Begin(labels []int) {
	l.batch.tape.Reset()
	l.batch.Labels, l.batch.columns = labels, l.batch.columns[:0]
}

// At says which batch it is, for the draws of formulas that have some. It lasts until the
// next At.
func (l *Loss) At(m Moment) { l.batch.moment = m }

// Column gives the batch a column: rows×cols numbers, which must not change before the
// next Begin.
func (l *Loss) Column(name string, rows, cols int, data []float64) {
	l.batch.columns = append(l.batch.columns, column{name, l.batch.tape.Matrix(rows, cols, data)})
}

// Take returns the loss of the batch and its gradients by the named columns, which live
// until the next Begin.
func (l *Loss) Take(by ...string) (loss float64, grads []tape.Value) {
	l.by = l.by[:0]
	for _, name := range by {
		l.by = append(l.by, l.batch.Get(name))
	}
	y := l.batch.mean(l.Loss(&l.batch))
	l.grads = tape.Grad(l.grads[:0], y, l.by...)
	return y.Float(), l.grads
}

// Plain is the mean cross-entropy of the batch, to report where the value is no loss.
func (l *Loss) Plain() float64 { return l.batch.mean(l.batch.crossEntropy()).Float() }

// Along returns the derivatives, along the given vectors, of the gradients that Take
// returned: a vector for each column, in its shape. They live as long as those.
func (l *Loss) Along(vectors ...[]float64) []tape.Value {
	slope := l.batch.tape.Number(0)
	for i, g := range l.grads {
		slope = slope.Add(g.Mul(l.batch.tape.Matrix(g.Rows(), g.Cols(), vectors[i])).Sum())
	}
	l.double = tape.Grad(l.double[:0], slope, l.by...)
	return l.double
}

// Batch is what a formula sees: columns by name, and its hyper-parameters.
type Batch struct {
	Hyper   optim.Values
	Labels  []int // class of each example
	Shape   Shape // of the world, if there is one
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

// Get returns a column. It panics if the batch has none of that name: what an objective
// needs is checked when a job is submitted.
func (b *Batch) Get(name string) tape.Value { return b.columns[b.find(name)].Value }

func (b *Batch) find(name string) int {
	i := slices.IndexFunc(b.columns, func(c column) bool { return c.name == name })
	if i < 0 {
		panic(fmt.Sprintf("objective: no column %q", name))
	}
	return i
}

// Has reports whether the batch has a column.
func (b *Batch) Has(name string) bool {
	return slices.ContainsFunc(b.columns, func(c column) bool { return c.name == name })
}

// Float is a hyper-parameter that is a number.
func (b *Batch) Float(name string) float64 { return b.Hyper.Float(name) }

// mean is that of a column by the weights of its examples, or a single number as it is.
func (b *Batch) mean(v tape.Value) tape.Value {
	switch {
	case v.Rows() == 1 && len(b.Labels) != 1:
		return v
	case !b.Has("weights"):
		return v.Mean()
	}
	w := b.Get("weights")
	sum := w.Stop().Sum()
	if sum.Float() == 0 {
		return v.Stop().Scale(0).Sum()
	}
	return w.Stop().Mul(v).Sum().Div(sum)
}
