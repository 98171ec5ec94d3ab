package optim

import (
	"slices"
	"testing"
)

// The first phase publishes the gradient and keeps the parameters. The second one replaces them by what was pushed.
func TestExternal(t *testing.T) {
	l := testModel(t, 4)
	w, g, next := rising[float32](l.P, 1, 1), jumble[float32](l.P, 1), rising[float32](l.P, -3, 0.25)
	buffer := l.Tensors[2]
	for _, x := range [][]float32{g, next} { // No rule writes buffers.
		copy(x[buffer.Offset:][:buffer.Len], w[buffer.Offset:])
	}
	rule := newRule[float32](t, ruleVariant{name: External})
	r := NewRunner(rule, l, w, RunnerOptions{Shards: 3})

	r.Phase(0, feed(rule.Spec(), 0, 1, 0.1, constantly(g)))
	if !slices.Equal(r.Point(Perturbed), g) || !slices.Equal(r.Params(), w) {
		t.Errorf("phase 0 publishes %v and has the parameters %v, want %v and %v", r.Point(Perturbed), r.Params(), g, w)
	}
	r.Phase(1, feed(rule.Spec(), 1, 1, 0.1, constantly(next)))
	if !slices.Equal(r.Params(), next) {
		t.Errorf("phase 1 gives %v, want %v", r.Params(), next)
	}
	if rule.Spec().History() != 1 {
		t.Error("the second phase needs the version before the mean gradient")
	}
}
