package worker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tributary/internal/builtin/dataset"
	"tributary/internal/builtin/train"
	"tributary/job"
	"tributary/layout"
	"tributary/objective"
)

// ownPrefix starts the names that an objective's trainable tensors have in the model.
const ownPrefix = "objective."

// lossAdapter makes a job's objective usable as the loss of a model. It passes the model's float32 scores and the
// batch's side columns to the objective's float64 formula, and converts the derivatives back.
type lossAdapter struct {
	loss        *objective.Loss
	classes     int
	tensors     []layout.Tensor // tensors are the objective's own tensors, named objective.NAME.
	by          []string        // by names the inputs to differentiate by: logits, scores of copies, then tensors.
	copies      []int           // copies has the number of rows per example for each of the scores in by.
	forms       int             // forms is the number of rows scored per example: itself and all its copies.
	labels      []int
	columns     [][]float64  // columns has float64 buffers for the inputs in by, then for their directions.
	sideColumns []sideColumn // sideColumns holds the side columns of the current batch.
	memory      memory
	continual   continualState
	ofShadow    []float32 // ofShadow holds the shadow model's scores of the current batch.
	rollouts    *rollouts // rollouts supplies the columns. It is nil if they come from a data set.

	scores, there, derivative []float32 // These buffers serve adversarial attacks.
	viewers                   *viewers  // viewers is nil unless the objective uses augmented views.
	transformed               []float64 // transformed holds the logits of the transformed copies, if the objective reads any.
}

// sideColumn is a column of the data other than features and labels, with its values for the current batch.
type sideColumn struct {
	*dataset.Beside
	data []float64
}

// lossAdapter creates the loss for the job's objective. It returns nil for plain cross-entropy.
func (t *Task) lossAdapter() (*lossAdapter, error) {
	if t.newLoss != nil {
		return t.newLoss(t)
	}
	if err := t.undeclaredColumns(); err != nil {
		return nil, err
	}
	return lossAdapterOf(t.Spec, t.Train)
}

// undeclaredColumns is the error for a data file that has columns with the names that the objective needs, while data.columns does not name
// them. Without it the file would be said to lack them.
func (t *Task) undeclaredColumns() error {
	if t.Spec.Loss.IsZero() || t.Summary == nil || !t.Spec.Data.IsTable() {
		return nil
	}
	l, err := objective.New(t.Spec.Loss)
	if err != nil {
		return err
	}
	var found, assignments []string
	for _, name := range l.Columns {
		inTable := slices.ContainsFunc(t.Summary.Columns, func(c dataset.ColumnSummary) bool { return c.Name == name })
		if _, copies := dataset.Made(name); inTable && !copies && t.Train.Column(name) == nil {
			found = append(found, name)
		}
		if column := t.Spec.Data.Columns[name]; column != "" || inTable {
			assignments = append(assignments, name+": "+cmp.Or(column, name))
		}
	}
	if len(found) == 0 {
		return nil
	}
	return fmt.Errorf("objective: %s needs %s; %s has %s, but only columns that data.columns names reach the objective: --set 'data.columns={%s}'",
		l.Name, strings.Join(l.Columns, " and "), t.Train.Name, strings.Join(found, " and "), strings.Join(assignments, ", "))
}

// lossAdapterOf creates the loss for the job's objective and checks that the examples d suit it. It returns nil for
// plain cross-entropy.
func lossAdapterOf(s *job.Spec, d *dataset.Examples) (*lossAdapter, error) {
	config, plain := s.Loss, d.Column(dataset.Weights) == nil
	if config.IsZero() {
		if plain {
			return nil, nil
		}
		config.Rule = "comp_sum" // With its defaults, this is weighted cross-entropy.
	}
	l, err := objective.New(config)
	if err != nil {
		return nil, err
	}
	if plain && l.Same != nil && l.Same(l.Hyper()) {
		return nil, nil
	}
	if err := checkColumns(l, d); err != nil {
		return nil, err
	}
	if l.Classes > 0 && d.Classes != l.Classes {
		return nil, fmt.Errorf("objective: %s is for %d classes, and the data have %d", l.Name, l.Classes, d.Classes)
	}
	return newLossAdapter(l, d), nil
}

// answering creates the loss that a trained model needs to turn its outputs into class scores. It returns nil for plain
// cross-entropy.
func answering(config objective.Config, classes int) (train.Loss, error) {
	if config.IsZero() {
		return nil, nil
	}
	l, err := objective.New(config)
	if err != nil {
		return nil, err
	}
	return newLossAdapter(l, &dataset.Examples{Classes: classes}), nil
}

// newLossAdapter returns an adapter that gives the objective l the side columns of d.
func newLossAdapter(l *objective.Loss, d *dataset.Examples) *lossAdapter {
	c := &lossAdapter{loss: l, classes: d.Classes, by: []string{"logits"}, copies: []int{1}, forms: 1}
	for i := range d.Beside {
		if b := &d.Beside[i]; b.Copies == nil {
			c.sideColumns = append(c.sideColumns, sideColumn{Beside: b})
		} else if slices.Contains(l.Columns, b.Name) {
			c.scored(b.Name, b.Width)
		}
	}
	if l.Encoder != nil {
		c.classes = c.Outputs()
	}
	if l.Views() {
		c.scored(objective.View, 1)
	}
	if l.Against != nil {
		c.scored(objective.Adversarial, 1)
	}
	if l.Own != nil {
		c.tensors = l.Own(l.Hyper(), d.Classes)
	}
	c.name()
	return c
}

// name adds the objective's tensors, features and parameters to the inputs to differentiate by, and prefixes the
// tensors' names with [ownPrefix].
func (c *lossAdapter) name() {
	for i := range c.tensors {
		t := &c.tensors[i]
		c.by = append(c.by, t.Name)
		t.Name = ownPrefix + t.Name
	}
	if c.loss.Problem.Features {
		c.by = append(c.by, objective.Features)
	}
	if c.loss.Past != nil {
		c.by = append(c.by, "parameters")
	}
	c.columns = make([][]float64, 2*len(c.by))
}

func (c *lossAdapter) scored(name string, copies int) {
	c.by, c.copies, c.forms = append(c.by, name), append(c.copies, copies), c.forms+copies
}

// checkColumns returns an error if the examples lack a column that the objective needs, or have weights that it cannot
// use.
func checkColumns(l *objective.Loss, d *dataset.Examples) error {
	var lacks []string
	for _, name := range l.Columns {
		if d.Column(name) == nil {
			lacks = append(lacks, name)
		}
	}
	if l.Unweighted && d.Column(dataset.Weights) != nil {
		return fmt.Errorf("objective: weights of examples mean nothing to %s: leave out data.balance, or the column %s", l.Name, dataset.Weights)
	}
	if len(lacks) == 0 {
		if l.Draw != nil && d.Column(dataset.Weights) != nil {
			return fmt.Errorf("objective: %s forms its own batches, and weights mean nothing there: leave out data.balance, or the column %s", l.Name, dataset.Weights)
		}
		return nil
	}
	what := "lacks " + strings.Join(lacks, " and ")
	switch {
	case len(l.Columns) == 2 && len(lacks) == 2:
		what = "has neither"
	case len(l.Columns) == len(lacks):
		what = "does not have it"
	}
	try := "data.columns"
	if made, copies := dataset.Made(lacks[0]); lacks[0] == objective.TargetDomain {
		try = "name a file of the target domain in data.target, or try data.name=" + made
	} else if copies {
		try = "it is of whole examples, as in data.name=" + made
	} else if made != "" {
		try += ", or try data.name=" + made
	}
	return fmt.Errorf("objective: %s needs %s, %s %s: %s", l.Name, strings.Join(l.Columns, " and "), d.Name, what, try)
}

// Tensors returns the tensors that belong to the loss itself and not to the model.
func (c *lossAdapter) Tensors() []layout.Tensor { return c.tensors }

// take writes the features and labels of the given examples, followed by their copies, to x and y, and loads their side
// columns. x and y must have c.forms rows per example.
func (c *lossAdapter) take(d *dataset.Examples, examples []int, x []float32, y []int32, at objective.Moment) {
	n := len(examples)
	d.Gather(examples, x[:n*d.Dim], y[:n])
	for i := n; i < len(y); i++ { // The labels of the copies are only placeholders.
		y[i] = y[i-n]
	}
	end := n * d.Dim
	for _, name := range c.by[1:len(c.copies)] {
		if b := d.Column(name); b != nil {
			_, copies := b.Gather(nil, x[end:end], d.Dim, examples)
			end += len(copies)
		}
	}
	copy(x[end:], x) // These copies become adversarial examples or second views.
	c.memory.choose(examples, c.queue())
	for i := range c.sideColumns {
		b := &c.sideColumns[i]
		b.data, _ = b.Gather(b.data[:0], nil, d.Dim, examples)
	}
	at.Share = float64(len(examples)) / float64(d.N)
	c.loss.At(at)
}

// begin starts a new batch in the objective and gives it the labels y, the side columns and the stored state. It
// returns the number of examples, not counting copies.
func (c *lossAdapter) begin(y []int32) (n int) {
	n = len(y) / c.forms
	c.labels = c.labels[:0]
	for _, class := range y[:n] {
		c.labels = append(c.labels, int(class))
	}
	c.loss.Begin(c.labels)
	c.putShadow()
	c.putTransformed()
	for i := range c.sideColumns {
		b := &c.sideColumns[i]
		c.loss.Column(b.Name, n, b.Width, b.data)
	}
	for i, t := range c.continual.tensors {
		c.loss.Column(t.Name, t.Shape[0], t.Shape[1], c.continual.data[i])
	}
	if c.loss.Memory != nil {
		c.loss.Column(objective.Memory, len(c.memory.examples), 1, c.memory.recall())
	}
	if c.viewers != nil {
		c.viewers.give(c.loss, len(y), c.classes)
	}
	return n
}

// Take returns the loss of a batch with labels y and writes its gradients into s. If s.Along is set, it also writes the
// gradients' derivatives along that direction.
func (c *lossAdapter) Take(y []int32, s *train.Scored) float64 {
	n := c.begin(y)
	c.each(n, s, c.give)
	if r := c.rollouts; r != nil {
		r.Complete(&r.models)
	}
	value, grads := c.loss.Take(c.by...)
	if c.loss.Memory != nil {
		c.memory.note(c.loss.Value(objective.Memory).Data())
	}
	if c.loss.Estimate && c.rollouts == nil {
		value = c.loss.Plain()
	}
	c.each(n, s, func(i, _ int, x slot) {
		by := grads[i]
		if x.buffer { // For a buffer, the gradient vector carries the new value.
			by = c.loss.Value(c.by[i])
		}
		if x.by != nil {
			narrow(x.by, by.Data())
		}
	})
	if s.Along == nil {
		return value
	}
	vectors := c.columns[len(c.by):]
	c.each(n, s, func(i, _ int, x slot) {
		if v := c.wide(len(c.by)+i, x.along); x.buffer {
			clear(v)
		}
	})
	along := c.loss.Along(vectors...)
	c.each(n, s, func(i, _ int, x slot) {
		if narrow(x.byAlong, along[i].Data()); x.buffer {
			clear(x.byAlong)
		}
	})
	return value
}

// Answer converts the model's scores in place to the loss's predictions, using the loss's parameters own. It does
// nothing if the loss defines no such conversion.
func (c *lossAdapter) Answer(scores, own []float32) {
	if c.loss.Answer == nil {
		return
	}
	c.loss.Begin(nil)
	c.putTransformed()
	c.give(0, len(scores)/c.classes, slot{at: scores})
	c.eachOwnTensor(&train.Scored{Own: own}, c.give)
	narrow(scores, c.loss.Answers().Data())
}

// give passes the values of x to the objective as input i, a matrix with the given number of rows.
func (c *lossAdapter) give(i, rows int, x slot) {
	c.loss.Column(c.by[i], rows, len(x.at)/max(1, rows), c.wide(i, x.at))
}

// slot holds the vectors of one input of the objective: its values (at), the gradient (by), and for a Hessian-vector
// product the direction (along) and the result (byAlong).
type slot struct {
	at, by, along, byAlong []float32
	buffer                 bool
}

// each calls f for each input of the objective: the scores of n examples and of their copies, the features, the
// objective's own tensors and the model's parameters, as far as it uses them. f receives the input's index in c.by and
// its number of rows.
func (c *lossAdapter) each(n int, s *train.Scored, f func(i, rows int, x slot)) {
	lo := 0
	for i, copies := range c.copies {
		size := n * copies * c.classes
		f(i, n*copies, slot{subslice(s.Scores, lo, size), subslice(s.ByScores, lo, size), subslice(s.Along, lo, size), subslice(s.ByAlong, lo, size), false})
		lo += size
	}
	if x := &s.Features; c.loss.Problem.Features {
		f(len(c.copies)+len(c.tensors), n*c.forms, slot{x.At, x.By, x.Along, x.ByAlong, false})
	}
	if c.eachOwnTensor(s, f); c.loss.Past != nil {
		f(len(c.by)-1, 1, slot{s.Params, s.ByParams, s.ParamsAlong, s.ByParamsAlong, false})
	}
}

// eachOwnTensor calls f for each trainable tensor of the objective, with its index in c.by and its number of rows.
func (c *lossAdapter) eachOwnTensor(s *train.Scored, f func(i, rows int, x slot)) {
	lo := 0
	for i := range c.tensors {
		t := &c.tensors[i]
		rows := 1
		if len(t.Shape) > 0 {
			rows = t.Shape[0]
		}
		f(len(c.copies)+i, rows, slot{subslice(s.Own, lo, t.Len), subslice(s.ByOwn, lo, t.Len),
			subslice(s.OwnAlong, lo, t.Len), subslice(s.ByOwnAlong, lo, t.Len), t.Buffer})
		lo += t.Len
	}
}

func subslice(x []float32, lo, n int) []float32 {
	if x == nil {
		return nil
	}
	return x[lo : lo+n]
}

// attack overwrites moved with adversarial versions of the examples x, which maximize the loss. score must compute the
// model's scores of examples, and by must backpropagate derivatives by the scores to derivatives g by moved.
func (c *lossAdapter) attack(y []int32, x, moved []float32, score func(x, scores []float32), by func(by, g []float32)) {
	n := len(y) / c.forms
	if len(c.scores) != n*c.classes {
		c.scores, c.there, c.derivative = make([]float32, n*c.classes), make([]float32, n*c.classes), make([]float32, n*c.classes)
	}
	score(x, c.scores)
	c.loss.Attack(x, moved, func(g []float32) {
		score(moved, c.there)
		c.begin(y)
		c.loss.Column("logits", n, c.classes, c.wide(0, c.scores))
		c.loss.Column(objective.Adversarial, n, c.classes, c.wide(1, c.there))
		narrow(c.derivative, c.loss.Climb())
		by(c.derivative, g)
	})
}

// wide converts x to float64 in the reusable buffer i and returns that buffer.
func (c *lossAdapter) wide(i int, x []float32) []float64 {
	d := c.columns[i][:0]
	for _, v := range x {
		d = append(d, float64(v))
	}
	c.columns[i] = d
	return d
}

func narrow(dst []float32, x []float64) {
	for i, v := range x {
		dst[i] = float32(v)
	}
}
