package train

import (
	"math"
	"testing"
)

// The gradient of Near starts as the rate times the gradient of cross-entropy, and agrees with the derivative of its
// value.
func TestNear(t *testing.T) {
	const n = 5
	spec, s := ModelSpec{Kind: "mlp", Hidden: []int{6}}, Shape{Dim: 8, Classes: 3}
	plain := newModel(t, spec, s)
	near := &Near{}
	spec.Loss = near
	m := newModel(t, spec, s)
	params := start(m, 1)
	x, y := noise(s, n, 2)
	scores, want, got := make([]float32, n*s.Classes), make([]float32, len(params)), make([]float32, len(params))
	m.Scores(params, x, n, scores)
	loss := near.Hold(0.5, scores, y)
	l, _ := plain.Grad(params, x, y, n, want)
	m.Grad(params, x, y, n, got)
	if math.Abs(l-loss) > 1e-9 {
		t.Errorf("loss %v, want %v", loss, l)
	}
	for i := range want {
		if math.Abs(float64(got[i]-want[i]/2)) > 1e-6 {
			t.Fatalf("element %d of the gradient is %v, want half of %v", i, got[i], want[i])
		}
	}
	by := make([]float32, len(scores))
	for i := range scores {
		scores[i] += float32(i%3) - 0.7
	}
	value := near.Value(scores, by, n)
	for i := range scores {
		const h = 1.0 / 64
		at := scores[i]
		scores[i] = at + h
		up := near.Value(scores, nil, n)
		scores[i] = at - h
		down := near.Value(scores, nil, n)
		scores[i] = at
		if slope := (up - down) / (2 * h); math.Abs(slope-float64(by[i])) > 1e-5 {
			t.Errorf("score %d of a loss of %v: slope %v, want %v", i, value, by[i], slope)
		}
	}
}
