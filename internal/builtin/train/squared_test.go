package train

import (
	"math"
	"slices"
	"testing"
)

// The loss follows its definition. It is piecewise quadratic in each parameter, so central differences are exact.
func TestSquaredErrorAndItsDerivatives(t *testing.T) {
	const n, h = 70, 1e-3
	shape := Shape{Dim: 3, Classes: 1, Continuous: true}
	for _, spec := range []ModelSpec{{Kind: "softmax"}, {Kind: "sparse"}, {Kind: "mlp", Hidden: []int{2}}} {
		m := newModel(t, spec, shape)
		params, outputs, want := start(m, 1), make([]float32, n), 0.0
		x, y := noise(shape, n, 1)
		m.Scores(params, x, n, outputs)
		for i, label := range direction(n, 2) {
			y[i] = int32(math.Float32bits(label))
			want += math.Pow(float64(outputs[i]-label), 2) / 2 / n
		}
		at := func(i int, shift float32) (float64, []float32) {
			p, g := slices.Clone(params), make([]float32, len(params))
			p[i] += shift
			loss, _ := m.Grad(p, x, y, n, g)
			return loss, g
		}
		loss, grad := at(0, 0)
		if math.Abs(loss-want) > 1e-6 {
			t.Errorf("%s: the loss is %v, want %v", m.Name(), loss, want)
		}
		last := len(params) - 1
		unit := append(make([]float32, last), 1)
		for i, second := range hvp(m, params, unit, x, y) {
			above, gradAbove := at(i, h)
			below, gradBelow := at(i, -h)
			slope, curve := (above-below)/(2*h), (gradAbove[last]-gradBelow[last])/(2*h)
			if math.Abs(slope-float64(grad[i])) > 2e-3 || math.Abs(float64(curve-second)) > 2e-3 {
				t.Errorf("%s, parameter %d: derivatives %v and %v, want %v and %v", m.Name(), i, grad[i], second, slope, curve)
			}
		}
	}
}
