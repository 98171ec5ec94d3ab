package search

import (
	"math"
	"slices"

	"tributary/layout"
)

// Table is the answers to all trials, as the model of a search has them: a tensor for each
// field that is searched and for each measure, with a number for each trial.
type Table struct {
	conf *Config
	w    []float32
}

// Table reads the parameters of a search. It keeps them.
func (c *Config) Table(params []float32) *Table { return &Table{c, params} }

// Columns of every table beside fields and measures.
const (
	answers = "answers" // 1 when there is one
	failed  = "failed"  // a [Fault]
)

// Columns are the names of the tensors, in order.
func (c *Config) Columns() []string {
	var names []string
	for i := range c.Over {
		names = append(names, c.Over[i].Field)
	}
	return append(append(names, c.Measured()...), answers, failed)
}

// Measured are the measures in the table: what is minimised and limited. The loss comes with
// the error.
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

// Tensors are those of the table.
func (c *Config) Tensors() []layout.Tensor {
	var ts []layout.Tensor
	for _, name := range c.Columns() {
		ts = append(ts, layout.Tensor{Name: name, Shape: []int{c.Trials}})
	}
	return ts
}

// Fault is how a trial failed.
type Fault int

// How a trial may end.
const (
	Fine      Fault = iota
	Refused         // the job does not exist with these settings
	NotFinite       // the loss left the finite numbers
	Broken          // for another reason, which the worker's log has
)

// Row is an answer as it stands in the table.
type Row struct {
	Number   int
	Settings []float32
	Measured map[string]float64
	Fault    Fault
}

// Write adds the row to params, times sign: an update rule that subtracts what is pushed
// wants −1.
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

// Rows are the trials with an answer, by number.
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

// Answers are the rows as ways to search take them.
func (t *Table) Answers() []Answer {
	rows := t.Rows()
	all := make([]Answer, len(rows))
	for i := range rows {
		all[i] = rows[i].answer(t.conf)
	}
	return all
}

func (r *Row) answer(c *Config) Answer {
	a := Answer{Number: r.Number, Value: r.Measured[c.Minimise]}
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

// Best is the best row of the table, and whether it keeps all limits; nil if there is none. seed
// is the job's.
func (t *Table) Best(seed uint64) (best *Row, feasible bool) {
	rows, all := t.Rows(), t.Answers()
	i := -1
	if w := ways[t.conf.By]; w.Best != nil {
		i = w.Best(&Question{Config: t.conf, Answers: all, Key: key(seed)})
	}
	if i < 0 {
		i = Best(all)
	}
	if i < 0 {
		return nil, false
	}
	return &rows[i], all[i].Feasible()
}
