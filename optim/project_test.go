package optim

import (
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// The projection is in the simplex, and no corner makes an acute angle with it and the point.
func TestSimplexIsNearest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		y := rapid.SliceOfN(rapid.Float64Range(-1e3, 1e3), 1, 12).Draw(t, "y")
		x, sum, along := slices.Clone(y), 0.0, 0.0
		Set{Kind: Simplex}.Project(x, len(x))
		for i := range x {
			sum, along = sum+x[i], along+(y[i]-x[i])*x[i]
		}
		for i := range x {
			if !(x[i] >= 0 && math.Abs(sum-1) < 1e-12 && y[i]-x[i] <= along+1e-9) {
				t.Fatalf("%v becomes %v", y, x)
			}
		}
	})
}

// With any rule, on several shards, a projected step is the plain one with its result projected:
// the extra pass changes no optimizer state twice.
func TestProjectedIsPlainThenProjected(t *testing.T) {
	l := testModel(t, 4)
	for _, v := range ruleVariants {
		for _, text := range []string{"simplex", "ball 2", "box -1 0.5"} {
			set, _ := ParseSet(text)
			plain := newRule[float32](t, v)
			rule, err := Project(plain, set)
			if err != nil || plain.Spec().Game {
				continue // golden files have those
			}
			w := rising[float32](l.P, -2, 0.25)
			a, b := NewRunner(plain, l, w, RunnerOptions{}), NewRunner(rule, l, w, RunnerOptions{Shards: 3})
			for i := range 3 {
				step(a, 0.1, constantly(jumble[float32](l.P, i)))
				step(b, 0.1, constantly(jumble[float32](l.P, i)))
				for _, ts := range l.Tensors {
					var x []float64
					for _, w := range a.shards[0].w[ts.Offset:][:ts.Len] {
						x = append(x, float64(w))
					}
					if !ts.Buffer {
						set.Project(x, ts.RowLen())
					}
					for j := range x {
						a.shards[0].w[ts.Offset+j], a.shards[0].hand[ts.Offset+j] = float32(x[j]), float32(x[j])
					}
				}
				checkEqual(t, v.String()+" in "+text, a, b)
			}
		}
	}
}

func TestParseSet(t *testing.T) {
	for _, text := range []string{"", "simplex", "simplex 0.001", "ball 0.5", "box 0 +Inf"} {
		if c, err := ParseSet(text); err != nil || c.String() != text {
			t.Errorf("%q: %v, %v", text, c, err)
		}
	}
	for _, text := range []string{"simplx", "softmax", "simplex 1", "ball 0", "ball NaN", "ball x", "box 1", "box 1 0"} {
		if _, err := ParseSet(text); err == nil || !strings.Contains(err.Error(), "simplex") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
