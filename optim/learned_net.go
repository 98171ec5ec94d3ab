package optim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
)

// learnedNet is a small network with ReLU between its layers, and the decay rates that were
// learned with it.
type learnedNet struct {
	layers []learnedLayer
	decays []float64 // of the slots
}

// learnedLayer is y = x·W + b, with W of inputs × outputs.
type learnedLayer struct {
	w    []float64
	b    []float64
	into int
}

// widestLearned is the most units that a layer may have.
const widestLearned = 64

// run returns the two outputs. x is overwritten.
func (n *learnedNet) run(x *[widestLearned]float64) (o0, o1 float64) {
	in := *x
	for i := range n.layers {
		l := &n.layers[i]
		out := in
		copy(out[:], l.b)
		for j, v := range in[:l.into] {
			if i > 0 {
				v = max(0, v)
			}
			for k, w := range l.w[j*len(l.b) : (j+1)*len(l.b)] {
				out[k] += float64(v * w)
			}
		}
		in = out
	}
	return in[0], in[1]
}

// newLearnedNet makes the network from what a job says of its weights. decays are those of
// the slots before any were learned.
func newLearnedNet(rule string, weights Settings, inputs int, decays []float64, factored bool) (*learnedNet, error) {
	bad := func(format string, args ...any) (*learnedNet, error) {
		return nil, &HyperError{rule, "weights", rule + ": weights: " + fmt.Sprintf(format, args...)}
	}
	n := &learnedNet{decays: slices.Clone(decays)}
	if len(weights) == 0 {
		n.layers = plainLearned(inputs, factored)
		return n, nil
	}
	names := strings.Join(slices.Sorted(maps.Keys(weights)), ", ")
	used := 0
	take := func(name string) (x []float64, rows, cols int, err error) {
		raw, ok := weights[name]
		if !ok {
			return nil, 0, 0, fmt.Errorf("there is no %s, only %s", name, names)
		}
		used++
		x, rows, cols, ok = numbersOf(raw)
		if !ok {
			return nil, 0, 0, fmt.Errorf("%s is no array of numbers", name)
		}
		return x, rows, cols, nil
	}
	width := inputs
	for i := 0; i == 0 || weights[fmt.Sprintf("w%d", i)] != nil; i++ {
		name := fmt.Sprintf("w%d", i)
		w, rows, cols, err := take(name)
		if err != nil {
			return bad("%v", err)
		}
		if rows != width || cols < 1 || cols > widestLearned {
			return bad("%s is %d×%d, want %d inputs by up to %d outputs: is it of another optimizer, or of other features?", name, rows, cols, width, widestLearned)
		}
		b, _, n1, err := take(fmt.Sprintf("b%d", i))
		if err != nil {
			return bad("%v", err)
		}
		if len(b) != cols || n1 != cols {
			return bad("b%d has %d numbers, and w%d has %d outputs", i, len(b), i, cols)
		}
		n.layers = append(n.layers, learnedLayer{w, b, rows})
		width = cols
	}
	if width != 2 {
		return bad("the last layer has %d outputs, want 2", width)
	}
	at := 0
	for _, part := range []struct {
		name string
		n    int
	}{{"momentum_decays", learnedRMS}, {"rms_decays", 1}, {"adafactor_decays", 3}} {
		if !factored || weights[part.name] == nil {
			at += part.n
			continue
		}
		x, _, _, err := take(part.name)
		if err != nil {
			return bad("%v", err)
		}
		if len(x) != part.n {
			return bad("%s has %d numbers, want %d", part.name, len(x), part.n)
		}
		for _, theta := range x {
			n.decays[at] = 1 - float64((1-n.decays[at])*exp(float64(10*theta)))
			at++
		}
	}
	if used != len(weights) {
		return bad("there are %s, of which %d are used: are they of another optimizer?", names, used)
	}
	return n, nil
}

// numbersOf reads a list of numbers, which is one row, or of lists of one length.
func numbersOf(raw any) (x []float64, rows, cols int, ok bool) {
	list, isList := raw.([]any)
	if !isList || len(list) == 0 {
		return nil, 0, 0, false
	}
	if _, nested := list[0].([]any); !nested {
		list = []any{raw}
	}
	any1 := Hyper{Min: -math.MaxFloat64, Max: math.MaxFloat64}
	for i, row := range list {
		l, ok := any1.list(row)
		if !ok || i > 0 && len(l) != cols {
			return nil, 0, 0, false
		}
		cols = len(l)
		x = append(x, l...)
	}
	return x, len(list), cols, true
}

// plainLearned is a network that puts out one feature, the mean of the gradient over its root
// mean square: x = ReLU(x) − ReLU(−x).
func plainLearned(inputs int, factored bool) []learnedLayer {
	feature := 4 // momenta: of decay 0.9
	if factored {
		feature = 6
	}
	first := learnedLayer{make([]float64, 2*inputs), make([]float64, 2), inputs}
	first.w[2*feature], first.w[2*feature+1] = 1, -1
	return []learnedLayer{first, {[]float64{1, 0, -1, 0}, make([]float64, 2), 2}}
}
