package search

import (
	"math"
	"slices"

	"tributary/layout"
)

// Table is the history of a search: the results of all trials, stored as the model parameters of a search job. It has one tensor per searched
// field and per measure, with one element per trial.
type Table struct {
	conf *Config
	w    []float32
}

// Table returns the history that is stored in params, the parameters of a search job. It does not copy params.
func (c *Config) Table(params []float32) *Table { return &Table{c, params} }

// Every history has these columns besides its fields and measures.
const (
	answers = "answers" // 1 when there is one
	failed  = "failed"  // a [Fault]
)

// Columns returns the names of the history's tensors, in order.
func (c *Config) Columns() []string {
	var names []string
	for i := range c.Over {
		names = append(names, c.Over[i].Field)
	}
	return append(append(names, c.Measured()...), answers, failed)
}

// Measured returns the names of the measures that the history records: the minimised one, those with limits, and "loss"
// if "error" is among them.
func (c *Config) Measured() []string {
	var names []string
	add := func(name string) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	add(c.Minimise)
	for i := range c.Keep {
		add(c.Keep[i].Measure)
	}
	if slices.Contains(names, "error") {
		add("loss")
	}
	return names
}

// Tensors returns the layout of the history: one tensor per column, with one element per trial.
func (c *Config) Tensors() []layout.Tensor {
	var ts []layout.Tensor
	for _, name := range c.Columns() {
		ts = append(ts, layout.Tensor{Name: name, Shape: []int{c.Trials}})
	}
	return ts
}

// Fault is the reason why a trial failed, or Fine if it succeeded.
type Fault int

// These are the outcomes of a trial.
const (
	Fine      Fault = iota
	Refused         // the settings do not form a valid job
	NotFinite       // the loss became NaN or infinite
	Broken          // another error, which the worker's log reports
	Hung            // the command exceeded its time limit
	NoScore         // the command did not report a measure
	Unclear         // the command printed several numbers that could be the measure, or a score without a direction
)

// Row is one finished trial as the [Table] stores it.
type Row struct {
	Number   int
	Settings []float32
	Measured map[string]float64
	Fault    Fault
}

// Write adds the row's values, multiplied by sign, to their cells in params. Pass −1 to build a gradient for an update
// rule that subtracts it.
func (r *Row) Write(c *Config, params []float32, sign float32) {
	put := func(column int, x float64) { params[column*c.Trials+r.Number] += sign * float32(x) }
	for i, x := range r.Settings {
		put(i, float64(x))
	}
	at := len(r.Settings)
	for _, name := range c.Measured() {
		if x := r.Measured[name]; r.Fault == Fine {
			put(at, min(max(x, -math.MaxFloat32), math.MaxFloat32))
		}
		at++
	}
	put(at, 1)
	put(at+1, float64(r.Fault))
}

// Rows returns the finished trials in the order of their numbers.
func (t *Table) Rows() []Row {
	var rows []Row
	c := t.conf
	measured := c.Measured()
	for n := range c.Trials {
		cell := func(column int) float32 { return t.w[column*c.Trials+n] }
		if cell(len(c.Over)+len(measured)) != 1 {
			continue
		}
		r := Row{Number: n, Measured: map[string]float64{}, Fault: Fault(cell(len(c.Over) + len(measured) + 1))}
		for i := range c.Over {
			r.Settings = append(r.Settings, cell(i))
		}
		for i, name := range measured {
			r.Measured[name] = float64(cell(len(c.Over) + i))
		}
		rows = append(rows, r)
	}
	return rows
}

// Results returns the finished trials in the form that search methods use.
func (t *Table) Results() []Result { return t.conf.results(t.Rows()) }

func (c *Config) results(rows []Row) []Result {
	all := make([]Result, len(rows))
	for i := range rows {
		all[i] = rows[i].result(c)
	}
	return all
}

func (r *Row) result(c *Config) Result {
	a := Result{Number: r.Number, Value: r.Measured[c.Minimise]}
	for d := range c.Over {
		a.At = append(a.At, c.Over[d].Point(r.Settings[d]))
	}
	for i := range c.Keep {
		a.Over = append(a.Over, c.Keep[i].Missed(r.Measured[c.Keep[i].Measure]))
	}
	if r.Fault != Fine {
		a.Value = math.Inf(1)
	}
	return a
}

// Best returns the best trial and reports whether it satisfies all limits. It returns nil if no trial has succeeded.
// seed is the job's seed.
func (t *Table) Best(seed uint64) (best *Row, feasible bool) {
	rows, all := t.Rows(), t.Results()
	i := -1
	if w := methods[t.conf.By]; w.Best != nil {
		i = w.Best(&Request{Config: t.conf, Answers: all, Key: key(seed)})
	}
	if i < 0 {
		i = Best(all)
	}
	if i < 0 {
		return nil, false
	}
	return &rows[i], all[i].Feasible()
}
