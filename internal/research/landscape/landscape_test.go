package landscape

import (
	"math"
	"math/cmplx"
	"testing"

	"tributary/internal/test/deptest"
	"tributary/internal/test/golden"
	"tributary/layout"
)

func TestDeps(t *testing.T) {
	deptest.Pure(t, "gonum.org/v1/gonum/mat")
}

func TestGolden(t *testing.T) {
	golden.Replay(t, "landscape-", map[string]func(*golden.Case){"landscape-directions": directions, "landscape-surface": surface})
}

// flat joins tensors given as nested lists.
func flat(all []any) (tensors []layout.Tensor, x []float64) {
	var shape []int
	var walk func(v any, depth int)
	walk = func(v any, depth int) {
		l, ok := v.([]any)
		if !ok {
			x = append(x, v.(float64))
			return
		}
		if len(shape) == depth {
			shape = append(shape, len(l))
		}
		for _, v := range l {
			walk(v, depth+1)
		}
	}
	for _, t := range all {
		shape = nil
		walk(t, 0)
		tensors = append(tensors, layout.Tensor{Shape: shape})
	}
	return tensors, x
}

func directions(c *golden.Case) {
	ts, w := flat(c.Inputs.List("weights"))
	_, d := flat(c.Inputs.List("direction"))
	if err := Normalise(ts, w, d, c.Inputs.Text("norm"), c.Inputs.Text("ignore") == ""); err != nil {
		c.Fatal(err)
	}
	_, want := flat(c.Expect.List("direction"))
	c.Near(golden.Values{"direction": want}, "direction", d)
}

func surface(c *golden.Case) {
	in := c.Inputs
	ts, w := flat(in.List("params"))
	dirs := [2][]float64{}
	for i, d := range in.List("directions") {
		_, dirs[i] = flat(d.([]any))
		if err := Normalise(ts, w, dirs[i], "filter", false); err != nil {
			c.Fatal(err)
		}
		_, want := flat(c.Expect.List("normalised")[i].([]any))
		c.Near(golden.Values{"normalised": want}, "normalised", dirs[i])
	}
	x, y := golden.Get[[][]float64](in, "x"), golden.Get[[]int](in, "y")
	at, n := make([]float64, len(w)), net{len(x[0]), ts[0].Shape[0], ts[2].Shape[0]}
	var got [][]float64
	for _, b := range golden.Get[[]float64](in, "ys") {
		var row []float64
		for _, a := range golden.Get[[]float64](in, "xs") {
			Along(at, w, dirs[0], dirs[1], a, b)
			row = append(row, n.loss(at, x, y))
		}
		got = append(got, row)
	}
	c.Near(c.Expect, "surface", got)
	var lengths, multiples [][2]float64
	var diffs [][]float64
	for _, p := range in.List("trajectory") {
		_, d := flat(p.([]any))
		for i := range d {
			d[i] -= w[i]
		}
		a, b := Place(d, dirs[0], dirs[1])
		diffs, multiples = append(diffs, d), append(multiples, [2]float64{a, b})
		lengths = append(lengths, [2]float64{Shadow(d, dirs[0]), Shadow(d, dirs[1])})
	}
	c.Near(c.Expect, "projection_cos", lengths)
	c.Near(c.Expect, "projection_lstsq", multiples)
	d1, d2, share := Principal(diffs)
	c.Near(c.Expect, "pca_explained_ratio", share)
	for i, want := range golden.Get[[][]float64](c.Expect, "pca_components_up_to_sign") {
		d := [][]float64{d1, d2}[i]
		if dot(d, want) < 0 {
			for k := range d {
				d[k] = -d[k]
			}
		}
		c.Near(golden.Values{"component": want}, "component", d)
	}
}

// net is the network of the golden files: tanh, then softmax.
type net struct{ in, hidden, classes int }

func (n net) loss(w []float64, x [][]float64, y []int) float64 {
	z := make([]complex128, len(w))
	for i := range w {
		z[i] = complex(w[i], 0)
	}
	l, _ := n.gradient(z, x, y)
	return real(l)
}

// gradient is computed in complex numbers, so that a step along the imaginary axis gives exact
// derivatives of it.
func (n net) gradient(w []complex128, x [][]float64, y []int) (loss complex128, g []complex128) {
	g = make([]complex128, len(w))
	w1, b1 := w, w[n.in*n.hidden:]
	w2, b2 := b1[n.hidden:], b1[n.hidden+n.hidden*n.classes:]
	g1, gb1 := g, g[n.in*n.hidden:]
	g2, gb2 := gb1[n.hidden:], gb1[n.hidden+n.hidden*n.classes:]
	h, s, m := make([]complex128, n.hidden), make([]complex128, n.classes), complex(float64(len(x)), 0)
	for k, x := range x {
		for i := range h {
			a := b1[i]
			for j, v := range x {
				a += w1[i*n.in+j] * complex(v, 0)
			}
			h[i] = cmplx.Tanh(a)
		}
		var sum complex128
		for c := range s {
			a := b2[c]
			for i := range h {
				a += w2[c*n.hidden+i] * h[i]
			}
			s[c] = cmplx.Exp(a)
			sum += s[c]
		}
		loss -= cmplx.Log(s[y[k]]/sum) / m
		back := make([]complex128, n.hidden)
		for c := range s {
			d := s[c] / sum
			if c == y[k] {
				d--
			}
			d /= m
			gb2[c] += d
			for i := range h {
				g2[c*n.hidden+i] += d * h[i]
				back[i] += d * w2[c*n.hidden+i]
			}
		}
		for i, b := range back {
			b *= 1 - h[i]*h[i]
			gb1[i] += b
			for j, v := range x {
				g1[i*n.in+j] += b * complex(v, 0)
			}
		}
	}
	return loss, g
}

func TestCurvature(t *testing.T) {
	for _, c := range golden.Read[struct {
		Name                              string
		X                                 [][]float64
		Labels                            []int
		Hidden                            int
		Parameters, Gradient, Probe, Ritz []float64
		Alpha                             []float64 `json:"lanczos_alpha"`
		Beta                              []float64 `json:"lanczos_beta"`
		Largest                           float64   `json:"largest_eigenvalue"`
		Rate                              float64   `json:"max_stable_rate"`
		Along                             float64   `json:"gradient_curvature"`
	}](t, "curvature") {
		if c.Hidden == 0 { // the schedule, which package optim replays
			continue
		}
		t.Run(c.Name, func(t *testing.T) {
			n := net{len(c.X[0]), c.Hidden, 2}
			for _, w := range [][]float64{c.Parameters, c.Probe, c.Gradient} { // written by input
				transpose(w, n.in, n.hidden)
				transpose(w[n.in*n.hidden+n.hidden:], n.hidden, n.classes)
			}
			times := func(v, out []float64) {
				const step = 1e-20
				z := make([]complex128, len(v))
				for i := range z {
					z[i] = complex(c.Parameters[i], step*v[i])
				}
				_, g := n.gradient(z, c.X, c.Labels)
				for i := range out {
					out[i] = imag(g[i]) / step
				}
			}
			near := func(what string, got, want []float64) {
				t.Helper()
				for i := range want {
					if len(got) != len(want) || math.Abs(got[i]-want[i]) > 1e-10+1e-8*math.Abs(want[i]) {
						t.Fatalf("%s: got %v, want %v", what, got, want)
					}
				}
			}
			ritz, alpha, beta := Lanczos(times, c.Probe, len(c.Alpha))
			near("alpha", alpha, c.Alpha)
			near("beta", beta, c.Beta)
			near("ritz", ritz, c.Ritz)
			near("along the gradient", []float64{Rayleigh(times, c.Gradient)}, []float64{c.Along})
			all, _, _ := Lanczos(times, c.Probe, len(c.Probe))
			near("largest", []float64{all[len(all)-1]}, []float64{c.Largest})
			near("rate", []float64{StableRate(all[len(all)-1])}, []float64{c.Rate})
		})
	}
}

// transpose writes a matrix of so many rows by columns.
func transpose(w []float64, rows, columns int) {
	was := append([]float64(nil), w[:rows*columns]...)
	for i := range rows {
		for j := range columns {
			w[j*rows+i] = was[i*columns+j]
		}
	}
}
