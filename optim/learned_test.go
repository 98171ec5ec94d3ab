package optim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"tributary/layout"
)

func init() {
	type h = map[string]any
	replayRL("lopt_adafac_mlp", func(t *testing.T, f *rlFile, raw json.RawMessage) { replayLearned(t, f, raw, "learned", nil) })
	replayRL("lopt_mlp", func(t *testing.T, f *rlFile, raw json.RawMessage) {
		replayLearned(t, f, raw, "learned", h{"features": "momenta"})
	})
	replayRL("mu_lo", func(t *testing.T, f *rlFile, raw json.RawMessage) {
		replayLearned(t, f, raw, "mu_lo", h{"hidden": "w"})
	})
	withoutGolden["learned"] = "cases of another form, in golden_rl_test.go"
	variants := []ruleVariant{
		{name: "learned"},
		{name: "learned", hyper: h{"features": "momenta", "step": 0.1}},
		{name: "mu_lo", hyper: h{"hidden": "w, x*"}},
	}
	ruleVariants = append(ruleVariants, variants...)
	sumVariants = append(sumVariants, variants...)
}

// values reads numbers in lists of any depth, and their shape.
func values(t *testing.T, raw any) (x []float64, shape []int) {
	l, ok := raw.([]any)
	if !ok {
		return []float64{raw.(float64)}, nil
	}
	for _, r := range l {
		y, inner := values(t, r)
		x, shape = append(x, y...), inner
	}
	return x, append([]int{len(l)}, shape...)
}

// replayLearned replays recorded gradients, whole and cut into shards.
func replayLearned(t *testing.T, f *rlFile, raw json.RawMessage, rule string, hyper map[string]any) {
	var c struct {
		Name   string
		Hyper  map[string]any
		Meta   map[string]any
		Params map[string]any
		Steps  []struct{ Grad, Params map[string]any }
		Final  json.RawMessage `json:"final_state"`

		// Of mu_lo's other case.
		Widths []float64
		Hidden []float64 `json:"hidden_update_scale"`
	}
	if err := json.Unmarshal(raw, &c); err != nil {
		t.Fatal(err)
	}
	if c.Widths != nil {
		checkWidths(t, f, c.Widths, c.Hidden)
		return
	}
	weights := map[string]any{}
	for name, x := range c.Meta {
		if nn, ok := x.(map[string]any); ok {
			for name, x := range nn {
				weights[name] = x
			}
			continue
		}
		weights[name] = x
	}
	given := map[string]any{"weights": weights, "step": c.Hyper["step_mult"], "exponent": c.Hyper["exp_mult"]}
	for k, v := range hyper {
		given[k] = v
	}
	r, err := New[float64](rule, given)
	if err != nil {
		t.Fatal(err)
	}
	var ts []layout.Tensor
	flat := func(x map[string]any) (all []float64) {
		for _, name := range sortedKeys(c.Params) {
			v, _ := values(t, x[name])
			all = append(all, v...)
		}
		return all
	}
	for _, name := range sortedKeys(c.Params) {
		_, shape := values(t, c.Params[name])
		ts = append(ts, layout.Tensor{Name: name, Shape: shape})
	}
	for _, chunk := range []int{0, 5} {
		l, err := layout.New(ts, chunk)
		if err != nil {
			t.Fatal(err)
		}
		run := NewRunner(r, l, flat(c.Params), RunnerOptions{Shards: 3})
		for i, s := range c.Steps {
			run.Step(aggregationInput(1, map[Role][]float64{Grad: flat(s.Grad)}))
			f.close(t, fmt.Sprintf("chunk %d, parameters after step %d", chunk, i+1), run.Params(), flat(s.Params))
		}
	}
}

// checkWidths compares the factor of hidden matrices of several widths.
func checkWidths(t *testing.T, f *rlFile, widths, want []float64) {
	r, err := New[float64]("mu_lo", map[string]any{"hidden": "fc2.*"})
	if err != nil {
		t.Fatal(err)
	}
	var got []float64
	for _, n := range widths {
		got = append(got, r.(*learned[float64]).scale(&layout.Tensor{Name: "fc2.weight", Shape: []int{3, int(n)}, Len: 3 * int(n)}))
	}
	f.close(t, "factor of hidden steps", got, want)
}

// Weights that do not fit are told by name and shape.
func TestLearnedWeights(t *testing.T) {
	row := func(n int) any { return slices.Repeat([]any{0.5}, n) }
	matrix := func(n, m int) any { return slices.Repeat([]any{row(m)}, n) }
	good := func() map[string]any {
		return map[string]any{"w0": matrix(39, 4), "b0": row(4), "w1": matrix(4, 2), "b1": row(2)}
	}
	if _, err := New[float32]("learned", map[string]any{"weights": good()}); err != nil {
		t.Error(err)
	}
	for _, c := range []struct {
		name string
		x    any
		want string
	}{
		{"w0", matrix(19, 4), "w0 is 19×4, want 39 inputs"},
		{"b0", row(3), "b0 has 3 numbers, and w0 has 4 outputs"},
		{"b1", nil, "b1 is no array of numbers"},
		{"w1", matrix(4, 3), "b1 has 2 numbers, and w1 has 3 outputs"},
		{"w1", append(slices.Repeat([]any{row(2)}, 3), row(1)), "w1 is no array of numbers"},
		{"lstm", row(3), "there are b0, b1, lstm, w0, w1, of which 4 are used: are they of another optimizer?"},
		{"rms_decays", row(3), "rms_decays has 3 numbers, want 1"},
	} {
		w := good()
		w[c.name] = c.x
		if _, err := New[float32]("learned", map[string]any{"weights": w}); err == nil || !strings.Contains(err.Error(), "learned: weights: "+c.want) {
			t.Errorf("%s: %v, want it to say %s", c.name, err, c.want)
		}
	}
	if _, err := New[float32]("learned", map[string]any{"weights": map[string]any{"linear": row(1)}}); err == nil || !strings.Contains(err.Error(), "there is no w0, only linear") {
		t.Error(err)
	}
}

// Every element has a row and a column, which are means over the two largest dimensions.
func TestFactoring(t *testing.T) {
	for _, shape := range [][]int{{3, 4}, {4, 3}, {5, 5}, {2, 3, 2}, {6, 2, 3}, {8, 1, 3, 3}, {8, 6, 3, 3}, {6, 8, 3, 3}, {1, 1}} {
		l, err := layout.New([]layout.Tensor{{Name: "w", Shape: shape}}, 7)
		if err != nil {
			t.Fatal(err)
		}
		x := &l.Tensors[0]
		f, _ := factoringOf(x)
		if f.row.Values(x) != f.rows() || f.col.Values(x) != f.cols() {
			t.Errorf("%v: %d rows and %d columns, want %d and %d", shape, f.row.Values(x), f.col.Values(x), f.rows(), f.cols())
			continue
		}
		rows, cols := make([]int, f.rows()), make([]int, f.cols())
		for i := range x.Len {
			row, col := f.index(i)
			rows[row]++
			cols[col]++
			// The class must put the element where the index does.
			if first, end := f.row.span(x, i, i+1); row < first || row >= end {
				t.Errorf("%v: element %d is in row %d, outside %d to %d", shape, i, row, first, end)
			}
			if first, end := f.col.span(x, i, i+1); col < first || col >= end {
				t.Errorf("%v: element %d is in column %d, outside %d to %d", shape, i, col, first, end)
			}
		}
		if slices.Min(rows) != f.n0 || slices.Max(rows) != f.n0 || slices.Min(cols) != f.n1 || slices.Max(cols) != f.n1 {
			t.Errorf("%v: rows of %v, columns of %v elements, want %d and %d", shape, rows, cols, f.n0, f.n1)
		}
	}
}
