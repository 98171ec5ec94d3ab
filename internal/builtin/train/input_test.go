package train

import (
	"math"
	"testing"
)

// The gradient with respect to the inputs agrees with finite differences of the scores, for one chunk of examples and
// for several.
func TestByInputs(t *testing.T) {
	for _, spec := range []ModelSpec{{Kind: "softmax"}, {Kind: "sparse"}, {Kind: "mlp", Hidden: []int{7}}, {Kind: "cnn", Channels: []int{2}}} {
		m, err := NewModel(spec, Shape{Dim: 16, Classes: 3, Height: 4, Width: 4})
		if err != nil {
			t.Fatal(err)
		}
		p := 0
		for _, tensor := range m.Tensors() {
			p += tensor.Len
		}
		wave := func(n int, by float64) []float32 {
			x := make([]float32, n)
			for i := range x {
				x[i] = float32(math.Sin(by * float64(i+1)))
			}
			return x
		}
		const n = chunk + 3
		w, x, by, g := wave(p, 1.7), wave(16*n, 0.9), wave(3*n, 2.3), make([]float32, 16*n)
		m.ByInputs(w, x, by, n, g)
		at := func(i int, to float32) (sum float64) {
			was, z := x[i], make([]float32, 3*n)
			x[i] = to
			m.Scores(w, x, n, z)
			x[i] = was
			for j := range z {
				sum += float64(z[j]) * float64(by[j])
			}
			return sum
		}
		for _, i := range []int{0, 5, 16*chunk + 1, 16*n - 1} {
			const h = 1e-3
			if want := (at(i, x[i]+h) - at(i, x[i]-h)) / (2 * h); math.Abs(want-float64(g[i])) > 2e-3*(1+math.Abs(want)) {
				t.Errorf("%s: feature %d has the derivative %v, by differences %v", m.Name(), i, g[i], want)
			}
		}
	}
}
