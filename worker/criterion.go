package worker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tributary/dataset"
	"tributary/job"
	"tributary/layout"
	"tributary/objective"
	"tributary/train"
)

// ownPrefix begins the names of an objective's own tensors in the model.
const ownPrefix = "objective."

// criterion is the objective of a job below its model: it takes the model's scores in
// float32, and what the data have beside examples, for the columns of a formula, and hands
// the derivatives back.
type criterion struct {
	loss     *objective.Loss
	classes  int
	tensors  []layout.Tensor // of its own, named objective.NAME
	by       []string        // what gradients are taken by: logits, scores of copies, then the tensors
	copies   []int           // of each example, behind the scores in by
	forms    int             // rows that the model scores for each example: itself and all copies
	labels   []int
	columns  [][]float64 // what is in by, then the vectors
	beside   []beside    // numbers of the current batch
	memory   memory
	past     past
	ofShadow []float32 // its scores of the current batch
	rollouts *rollouts // where the columns come from; nil: from data

	scores, there, derivative []float32 // of adversarial copies
	viewers                   *viewers  // nil unless examples have views
}

// beside are numbers that the batch has of each example.
type beside struct {
	*dataset.Beside
	data []float64
}

// criterion is the job's objective; nil is cross-entropy.
func (t *Task) criterion() (*criterion, error) {
	if t.Spec.HasWorld() {
		return t.worldCriterion()
	}
	if err := t.undeclaredColumns(); err != nil {
		return nil, err
	}
	return criterionOf(t.Spec, t.Train)
}

// undeclaredColumns is the error for a table that has columns with the names that the objective needs, while data.columns does not name
// them. Without it the table would be said to lack them.
func (t *Task) undeclaredColumns() error {
	if t.Spec.Loss.IsZero() || t.Spec.Data.Name != "csv" || t.Summary == nil {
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

// criterionOf is the job's objective for its examples; nil is cross-entropy.
func criterionOf(s *job.Spec, d *dataset.Examples) (*criterion, error) {
	config, plain := s.Loss, d.Column(dataset.Weights) == nil
	if config.IsZero() {
		if plain {
			return nil, nil
		}
		config.Rule = "comp_sum" // which is cross-entropy, with weights
	}
	l, err := objective.New(config)
	if err != nil {
		return nil, err
	}
	if plain && l.Same != nil && l.Same(l.Hyper()) {
		return nil, nil
	}
	if err := has(l, d); err != nil {
		return nil, err
	}
	if l.Classes > 0 && d.Classes != l.Classes {
		return nil, fmt.Errorf("objective: %s is for %d classes, and the data have %d", l.Name, l.Classes, d.Classes)
	}
	return newCriterion(l, d), nil
}

// answering is the loss of a finished model, which says what its scores mean; nil is
// cross-entropy.
func answering(config objective.Config, classes int) (train.Loss, error) {
	if config.IsZero() {
		return nil, nil
	}
	l, err := objective.New(config)
	if err != nil {
		return nil, err
	}
	return newCriterion(l, &dataset.Examples{Classes: classes}), nil
}

// newCriterion is the loss over what there is beside examples like d.
func newCriterion(l *objective.Loss, d *dataset.Examples) *criterion {
	c := &criterion{loss: l, classes: d.Classes, by: []string{"logits"}, copies: []int{1}, forms: 1}
	for i := range d.Beside {
		if b := &d.Beside[i]; b.Copies == nil {
			c.beside = append(c.beside, beside{Beside: b})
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

// name completes what gradients are taken by, and gives the tensors their names in the model.
func (c *criterion) name() {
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

func (c *criterion) scored(name string, copies int) {
	c.by, c.copies, c.forms = append(c.by, name), append(c.copies, copies), c.forms+copies
}

// has says what the examples lack that an objective needs.
func has(l *objective.Loss, d *dataset.Examples) error {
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
			return fmt.Errorf("objective: %s makes up its own batches, and weights mean nothing there: leave out data.balance, or the column %s", l.Name, dataset.Weights)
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
	if made, copies := dataset.Made(lacks[0]); copies {
		try = "it is of whole examples, as in data.name=" + made
	} else if made != "" {
		try += ", or try data.name=" + made
	}
	return fmt.Errorf("objective: %s needs %s, %s %s: %s", l.Name, strings.Join(l.Columns, " and "), d.Name, what, try)
}

// Tensors implements [train.Loss].
func (c *criterion) Tensors() []layout.Tensor { return c.tensors }

// take writes the examples with their copies to x and y, which have room for as many forms
// of each, and keeps their numbers.
func (c *criterion) take(d *dataset.Examples, examples []int, x []float32, y []int32, at objective.Moment) {
	n := len(examples)
	d.Gather(examples, x[:n*d.Dim], y[:n])
	for i := n; i < len(y); i++ { // of no meaning: formulas have the labels of the examples
		y[i] = y[i-n]
	}
	end := n * d.Dim
	for _, name := range c.by[1:len(c.copies)] {
		if b := d.Column(name); b != nil {
			_, copies := b.Gather(nil, x[end:end], d.Dim, examples)
			end += len(copies)
		}
	}
	copy(x[end:], x) // those that an attack will move, or second views
	c.memory.choose(examples, c.queue())
	for i := range c.beside {
		b := &c.beside[i]
		b.data, _ = b.Gather(b.data[:0], nil, d.Dim, examples)
	}
	at.Share = float64(len(examples)) / float64(d.N)
	c.loss.At(at)
}

// begin starts a batch of n examples, with their numbers.
func (c *criterion) begin(y []int32) (n int) {
	n = len(y) / c.forms
	c.labels = c.labels[:0]
	for _, class := range y[:n] {
		c.labels = append(c.labels, int(class))
	}
	c.loss.Begin(c.labels)
	c.putShadow()
	for i := range c.beside {
		b := &c.beside[i]
		c.loss.Column(b.Name, n, b.Width, b.data)
	}
	for i, t := range c.past.tensors {
		c.loss.Column(t.Name, t.Shape[0], t.Shape[1], c.past.data[i])
	}
	if c.loss.Memory != nil {
		c.loss.Column(objective.Memory, len(c.memory.examples), 1, c.memory.recall())
	}
	if c.viewers != nil {
		c.viewers.give(c.loss, len(y), c.classes)
	}
	return n
}

// Take implements [train.Loss].
func (c *criterion) Take(y []int32, s *train.Scored) float64 {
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
		if x.buffer { // whose place in a gradient has the new value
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

// Answer implements [train.Loss].
func (c *criterion) Answer(scores, own []float32) {
	if c.loss.Answer == nil {
		return
	}
	c.loss.Begin(nil)
	c.give(0, len(scores)/c.classes, slot{at: scores})
	c.own(&train.Scored{Own: own}, c.give)
	narrow(scores, c.loss.Answers().Data())
}

// give makes a column of what a gradient may be taken by.
func (c *criterion) give(i, rows int, x slot) {
	c.loss.Column(c.by[i], rows, len(x.at)/max(1, rows), c.wide(i, x.at))
}

// slot is what a gradient is taken by, and where it goes.
type slot struct {
	at, by, along, byAlong []float32
	buffer                 bool
}

// each calls f for the scores of n examples, for those of their copies, for every tensor of
// the objective's own and for the model's parameters if it sees them, with its number in by
// and its rows.
func (c *criterion) each(n int, s *train.Scored, f func(i, rows int, x slot)) {
	lo := 0
	for i, copies := range c.copies {
		size := n * copies * c.classes
		f(i, n*copies, slot{cut(s.Scores, lo, size), cut(s.ByScores, lo, size), cut(s.Along, lo, size), cut(s.ByAlong, lo, size), false})
		lo += size
	}
	if x := &s.Features; c.loss.Problem.Features {
		f(len(c.copies)+len(c.tensors), n*c.forms, slot{x.At, x.By, x.Along, x.ByAlong, false})
	}
	if c.own(s, f); c.loss.Past != nil {
		f(len(c.by)-1, 1, slot{s.Params, s.ByParams, s.ParamsAlong, s.ByParamsAlong, false})
	}
}

// own is each for the tensors alone.
func (c *criterion) own(s *train.Scored, f func(i, rows int, x slot)) {
	lo := 0
	for i := range c.tensors {
		t := &c.tensors[i]
		rows := 1
		if len(t.Shape) > 0 {
			rows = t.Shape[0]
		}
		f(len(c.copies)+i, rows, slot{cut(s.Own, lo, t.Len), cut(s.ByOwn, lo, t.Len), cut(s.OwnAlong, lo, t.Len), cut(s.ByOwnAlong, lo, t.Len), t.Buffer})
		lo += t.Len
	}
}

func cut(x []float32, lo, n int) []float32 {
	if x == nil {
		return nil
	}
	return x[lo : lo+n]
}

// attack moves copies of the examples x to where they hurt most. score overwrites scores
// with those of examples, by gives the derivatives by the moved ones for those by their scores.
func (c *criterion) attack(y []int32, x, moved []float32, score func(x, scores []float32), by func(by, g []float32)) {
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

// wide is x in float64, in memory number i.
func (c *criterion) wide(i int, x []float32) []float64 {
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
