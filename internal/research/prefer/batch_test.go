package prefer_test

import (
	"maps"
	"slices"
	"strings"

	"tributary/internal/test/golden"
	"tributary/objective"
)

// batch turns the padded arrays of a golden case into the columns of a loss, and its gradients
// back.
type batch struct {
	*golden.Case
	sides   []string // suffixes of the arrays whose rows are stacked: _w, _l
	mask    []bool   // of all stacked tokens; nil: the case has whole answers
	columns map[string]*column
}

type column struct {
	width int
	data  []float64
	input string // the name in the case, without a side
	token bool
}

// flat are all numbers of a nested list.
func flat(v any) (out []float64) {
	if list, ok := v.([]any); ok {
		for _, x := range list {
			out = append(out, flat(x)...)
		}
	} else if x, ok := v.(float64); ok {
		out = append(out, x)
	}
	return out
}

// series is f(0) … f(n − 1).
func series[T int | float64](n int, f func(i int) T) (out []float64) {
	for i := range n {
		out = append(out, float64(f(i)))
	}
	return out
}

// newBatch stacks the given sides, each a pattern for the name of an array.
func newBatch(c *golden.Case, sides ...string) *batch {
	if len(sides) == 0 {
		sides = []string{"*"}
	}
	return &batch{Case: c, sides: sides, columns: map[string]*column{}}
}

func sided(side, name string) string { return strings.Replace(side, "*", name, 1) }

// stacked is an input of all sides, or the one that they share.
func (b *batch) stacked(name string) (rows int, data []float64) {
	for _, side := range b.sides {
		list := b.Inputs.List(sided(side, name))
		rows, data = rows+len(list), append(data, flat(list)...)
	}
	if rows == 0 {
		return len(b.Inputs.List(name)), flat(b.Inputs[name])
	}
	return rows, data
}

func (b *batch) set(name string, data []float64) *batch {
	b.columns[name] = &column{width: 1, data: data}
	return b
}

// with gives the inputs that the case has as columns: "column", or "column=input".
func (b *batch) with(names ...string) *batch { return b.give(names, false) }

// tokens is with for padded arrays.
func (b *batch) tokens(names ...string) *batch { return b.give(names, true) }

func (b *batch) give(names []string, token bool) *batch {
	for _, name := range names {
		name, input, renamed := strings.Cut(name, "=")
		if !renamed {
			input = name
		}
		rows, data := b.stacked(input)
		if rows == 0 {
			continue
		}
		if token {
			rows = len(b.mask)
		}
		c := &column{width: len(data) / rows, input: input, token: token}
		for i, x := range data {
			if !token || b.mask[i/c.width] {
				c.data = append(c.data, x)
			}
		}
		b.columns[name] = c
	}
	return b
}

// padded drops the tokens at which an input has the value of padding.
func (b *batch) padded(name string, padding float64) *batch {
	rows, data := b.stacked(name)
	answer, lengths := []float64{}, make([]float64, rows)
	for i, x := range data {
		if b.mask = append(b.mask, x != padding); x != padding {
			answer = append(answer, float64(i*rows/len(data)))
			lengths[i*rows/len(data)]++
		}
	}
	return b.set("answer", answer).set("len", lengths).tokens("logp", "ref", "old", "logits", "ref_logits", "token=tokens")
}

// paired pairs the first n answers with the next n, for the n rows of an input.
func (b *batch) paired(input string) *batch {
	n := len(b.Inputs.List(input))
	return b.set("chosen", series(n, func(i int) int { return i })).set("rejected", series(n, func(i int) int { return n + i }))
}

// take returns the loss of the registry with the hyper-parameters and columns of the case.
func (b *batch) take(name string) *objective.Loss {
	if b.Inputs.Text("link") == "sigmoid" {
		b.Inputs["link"] = "logistic"
	}
	d, _ := objective.Lookup(name)
	hyper := map[string]any{}
	for _, h := range d.Hypers {
		if b.Inputs.Has(h.Name) {
			hyper[h.Name] = b.Inputs[h.Name]
		}
	}
	l, err := objective.New(objective.Config{Rule: name, Hyper: hyper})
	if err != nil {
		b.Fatal(err)
	}
	l.Loss = golden.Recorded(name, l.Loss)
	l.Begin(nil)
	for name, c := range b.columns {
		l.Column(name, len(c.data)/c.width, c.width, c.data)
	}
	return l
}

// check compares the value and every gradient that the case has.
func (b *batch) check(name string) {
	by := slices.Sorted(maps.Keys(b.columns))
	value, grads := b.take(name).Take(by...)
	same(b.Case, b.Expect, "value", value)
	want := maps.Clone(b.Expect.Of("grad"))
	for i, name := range by {
		c, got := b.columns[name], slices.Clone(grads[i].Data())
		for at, kept := range b.mask {
			if c.token && !kept {
				got = slices.Insert(got, at*c.width, make([]float64, c.width)...)
			}
		}
		for _, side := range append(b.sides, "*") {
			if input := sided(side, c.input); want.Has(input) {
				n := len(flat(want[input]))
				same(b.Case, want, input, got[:n]...)
				got = got[n:]
				delete(want, input)
			}
		}
	}
	if len(want) > 0 {
		b.Errorf("gradients that were not compared: %v", want)
	}
}

// same compares numbers with those expected, whatever their shape.
func same(c *golden.Case, expect golden.Values, name string, got ...float64) {
	c.Helper()
	c.Near(golden.Values{name: flat(expect[name])}, name, got)
}
