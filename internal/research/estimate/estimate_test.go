package estimate

import (
	"math"
	"strings"
	"testing"

	"tributary/internal/base/rng"
	"tributary/internal/test/deptest"
	"tributary/layout"
)

// Estimates are functions of losses, without servers, models or data.
func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

// bowl is a quadratic whose gradient at x is a·x − b, and its estimator.
func bowl(t testing.TB, name string, hyper map[string]any) (e *Estimator, x, slope []float32, loss func([]float32) float64) {
	const n = 12
	a, b := make([]float64, n), make([]float64, n)
	x, slope = make([]float32, n), make([]float32, n)
	for i := range a {
		a[i], b[i], x[i] = 1+float64(i)/4, float64(i%5)-2, float32(i%3)
		slope[i] = float32(a[i]*float64(x[i]) - b[i])
	}
	m := method(t, name, hyper)
	e = &Estimator{Method: m, Tensors: []layout.Tensor{{Shape: []int{3, 4}, Len: n}}, Step: Step{Update: 1, Ranks: 1}}
	if m.State != nil {
		e.Kept = make([]float32, m.State(e.Tensors))
	}
	return e, x, slope, func(x []float32) (y float64) {
		for i, v := range x {
			v := float64(v)
			y += a[i]*v*v/2 - b[i]*v
		}
		return y
	}
}

// On a quadratic, differences are the gradient, and random directions are on average. The others
// point downhill.
func TestEstimatesAreGradients(t *testing.T) {
	for name, hyper := range map[string]map[string]any{
		"coordinates": nil, "directions": nil, "directions ": {"draw": "normal"}, "directions  ": {"central": false, "mu": 1e-4}, "ranking": nil, "consensus": {"alpha": 1, "sigma": 0.1},
	} {
		name = strings.TrimSpace(name)
		e, x, want, loss := bowl(t, name, hyper)
		const draws = 3000
		mean, g := make([]float64, len(x)), make([]float32, len(x))
		for i := range draws {
			e.Own = rng.New(5, name).With(uint64(i))
			e.Grad(x, g, loss)
			for j, v := range g {
				mean[j] += float64(v) / draws
			}
		}
		var dot, size, true2, off float64
		for j, v := range mean {
			w := float64(want[j])
			dot, size, true2, off = dot+v*w, size+v*v, true2+w*w, max(off, math.Abs(v-w))
		}
		if cos := dot / math.Sqrt(size*true2); cos < 0.995 {
			t.Errorf("%s %v: the mean has the cosine %v to the gradient: %v, want %v", name, hyper, cos, mean, want)
		}
		if (name == "coordinates" || name == "directions") && off > 0.4 {
			t.Errorf("%s %v: the mean is %v, want %v", name, hyper, mean, want)
		}
	}
}

// Losses that are not finite count as the worst, and all of them together as no step.
func TestNotFinite(t *testing.T) {
	for _, name := range Names() {
		e, x, _, loss := bowl(t, name, nil)
		e.Own = 3
		g := make([]float32, len(x))
		for _, wall := range []float64{0.003, -inf} { // some losses, and all
			l := e.Grad(x, g, func(at []float32) float64 {
				if float64(at[0]-x[0]) > wall {
					return math.NaN()
				}
				return loss(at)
			})
			for i, v := range g {
				if math.IsNaN(float64(v)) || math.IsInf(float64(v), 0) || wall < 0 && v != 0 {
					t.Errorf("%s beyond %v: element %d is %v", name, wall, i, v)
				}
			}
			if finite(l) != (wall > 0) {
				t.Errorf("%s beyond %v: the loss is %v", name, wall, l)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	for want, c := range map[string]Config{
		"directions": {Rule: "direction"}, "signs": {"directions", map[string]any{"draw": "sign"}}, "central: true": {"directions", map[string]any{"ranked": true, "central": false}},
		"two probes": {"ranking", map[string]any{"best": 20}}, "divisor": {"consensus", map[string]any{"batch": 3}}, "up": {"coordinates", map[string]any{"up": 3}},
	} {
		if _, err := New(c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want something about %q", c, err, want)
		}
	}
}
