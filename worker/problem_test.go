package worker

import (
	"math"
	"slices"
	"testing"

	"tributary/layout"
)

// Through the features below the last layer, with more examples than layers take at a time: the
// field of dann is the gradient of one function, negated for the discriminator, and its
// Hessian-vector product has the signs that [optim.Compete] relies on.
func TestFeaturesDifferences(t *testing.T) {
	task, err := NewTask(objectiveJob(t, "dann", "model={kind: mlp, hidden: [7, 5]}", "objective.hyper.alpha=10", "data.keep=50"))
	if err != nil {
		t.Fatal(err)
	}
	tensors, _ := task.tensors()
	l, _ := layout.New(tensors, 0)
	w, rival := make([]float32, l.P), l.P-6
	l.InitParams(1, layout.Range{Hi: l.P}, w)
	b, _, _ := task.look(task.Train, w)
	for _, i := range []int{l.Tensors[3].Offset, l.Tensors[3].Offset + 1, l.Tensors[3].Offset + 2, rival, rival + 1, rival + 5} {
		field := func(h float32) []float32 {
			at, g := slices.Clone(w), make([]float32, l.P)
			at[i] += h
			b.grad(at, g)
			return g
		}
		const h = 1e-4
		v, hv, up, down := make([]float32, l.P), make([]float32, l.P), field(h), field(-h)
		if v[i] = 1; i >= rival {
			v[i] = -1
		}
		b.hvp(w, v, hv)
		for j := range hv {
			if want := (up[j] - down[j]) / (2 * h); math.Abs(float64(hv[j]-want)) > 0.01 {
				t.Fatalf("element %d along %d is %v, by differences %v", j, i, hv[j], want)
			}
		}
	}
}
