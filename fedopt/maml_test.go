package fedopt

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"testing"

	"tributary/tape"
)

// mamlTask is one of a golden file: examples for the inner steps and for the gradient.
type mamlTask struct {
	XIn  [][]float64 `json:"x_in"`
	XOut [][]float64 `json:"x_out"`
	YIn  []float64   `json:"y_in"`
	YOut []float64   `json:"y_out"`
}

// loss is that of a linear model of one output, or of softmax regression, with its gradient
// at w and, unless v is nil, its Hessian times v.
func (m *mamlTask) loss(outer bool, classes int, w, v, g, hv []float64) float64 {
	x, y := m.XIn, m.YIn
	if outer {
		x, y = m.XOut, m.YOut
	}
	var t tape.Tape
	var flat []float64
	labels := make([]int, len(y))
	for i, row := range x {
		flat = append(flat, row...)
		labels[i] = int(y[i])
	}
	p, in, dim := t.Matrix(1, len(w), w), t.Matrix(len(x), len(x[0]), flat), len(x[0])
	var f tape.Value
	if classes == 0 {
		far := in.Dot(p.T()).Sub(t.Column(y))
		f = far.Mul(far).Mean().Scale(0.5)
	} else {
		var z tape.Value
		for k := range classes { // weights row by row, then biases
			one := in.Dot(p.Columns(k*dim, (k+1)*dim).T()).Add(p.Columns(classes*dim+k, classes*dim+k+1))
			if k == 0 {
				z = one
			} else {
				z = z.ConcatCols(one)
			}
		}
		f = z.LogSumExp().Sub(z.GatherCols(labels)).Mean()
	}
	by := tape.Grad(nil, f, p)[0]
	copy(g, by.Data())
	if v != nil {
		copy(hv, tape.Grad(nil, by.Mul(t.Matrix(1, len(v), v)).Sum(), p)[0].Data())
	}
	return f.Float()
}

func mamlGolden(t *testing.T, name string, into any) {
	t.Helper()
	dir := filepath.Join("testdata", "maml")
	if other := os.Getenv("TRIBUTARY_GOLDEN"); other != "" {
		dir = filepath.Join(other, "objectives")
	}
	b, err := os.ReadFile(filepath.Join(dir, name))
	if err == nil {
		err = json.Unmarshal(b, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func closeTo(t *testing.T, what string, got, want []float64) {
	t.Helper()
	top := 0.0
	for _, x := range want {
		top = max(top, math.Abs(x))
	}
	for i := range want {
		if !(math.Abs(got[i]-want[i]) <= 1e-12+1e-9*top) {
			t.Errorf("%s: element %d is %v, want %v", what, i, got[i], want[i])
		}
	}
}

// The gradient through inner steps, and the one of first order, are the recorded ones.
func TestMAML(t *testing.T) {
	for _, name := range []string{"maml-linear.json", "maml-softmax.json", "maml-edges.json"} {
		var g struct {
			Cases []struct {
				Name   string
				Inputs struct {
					Classes int
					W       []float64
					LR      float64 `json:"inner_lr"`
					Steps   int     `json:"inner_steps"`
					Tasks   []mamlTask
				}
				Expect struct {
					Value   float64
					Adapted [][]float64
					Grad    struct{ W []float64 }
					First   struct{ W []float64 } `json:"first_order_grad"`
				}
			}
		}
		mamlGolden(t, name, &g)
		for _, c := range g.Cases {
			t.Run(c.Name, func(t *testing.T) {
				in, n := &c.Inputs, float64(len(c.Inputs.Tasks))
				for _, second := range []bool{true, false} {
					o := LocalWork{Adapt: in.LR, AdaptSteps: in.Steps, SecondOrder: second}
					if in.Steps == 0 {
						o.Adapt = 0
					}
					tr := NewTrainer[float64](o, len(in.W))
					inner, value, sum := len(tr.ahead), 0.0, make([]float64, len(in.W))
					for i := range in.Tasks {
						task := &in.Tasks[i]
						tr.gradient(&Round[float64]{Steps: inner + 1, // the last of which is the outer one
							Grad: func(step int, w, g []float64) float64 {
								l := task.loss(step == inner, in.Classes, w, nil, g, nil)
								if step == inner {
									value += l / n
									closeTo(t, "adapted", w, c.Expect.Adapted[i])
								}
								return l
							},
							HVP: func(step int, w, v, out []float64) {
								task.loss(step == inner, in.Classes, w, v, make([]float64, len(w)), out)
							}}, inner, in.W)
						for j, x := range tr.g {
							sum[j] += x / n
						}
					}
					want := c.Expect.Grad.W
					if !second {
						want = c.Expect.First.W
					}
					closeTo(t, "value", []float64{value}, []float64{c.Expect.Value})
					closeTo(t, "gradient", sum, want)
				}
			})
		}
	}
}

// With linear regression on Gaussian inputs it is known where MAML and the plain mean of
// losses lead: there the expected gradient is 0. Inner samples are the nodes of a quadrature
// that is exact for them.
func TestMAMLPopulation(t *testing.T) {
	var g struct {
		Cases []struct {
			Name   string
			Inputs struct {
				Covariances [][][]float64
				Solutions   [][]float64
				LR          float64 `json:"inner_lr"`
				Samples     int     `json:"inner_samples"`
			}
			Expect struct {
				WMaml []float64 `json:"w_maml"`
				WNal  []float64 `json:"w_nal"`
			}
		}
	}
	mamlGolden(t, "maml_population-default.json", &g)
	times := func(s [][]float64, w, from, out []float64) { // S·(w − from)
		for i := range out {
			out[i] = 0
			for j := range w {
				d := w[j]
				if from != nil {
					d -= from[j]
				}
				out[i] += s[i][j] * d
			}
		}
	}
	for _, c := range g.Cases {
		t.Run(c.Name, func(t *testing.T) {
			in := &c.Inputs
			dim := len(in.Solutions[0])
			for _, adapt := range []float64{0, in.LR} {
				w := c.Expect.WNal
				if adapt > 0 {
					w = c.Expect.WMaml
				}
				tr := NewTrainer[float64](LocalWork{Adapt: adapt, SecondOrder: adapt > 0}, dim)
				sum := make([]float64, dim)
				for i, s := range in.Covariances {
					take := func(inner [][]float64, weight float64) {
						of := func(step int) [][]float64 {
							if step == 0 && adapt > 0 {
								return inner
							}
							return s
						}
						tr.gradient(&Round[float64]{Steps: 2,
							Grad: func(step int, w, g []float64) float64 { times(of(step), w, in.Solutions[i], g); return 0 },
							HVP:  func(step int, _, v, out []float64) { times(of(step), v, nil, out) }}, 1, w)
						for j, x := range tr.g {
							sum[j] += weight * x
						}
					}
					if in.Samples == 0 {
						take(s, 1)
					} else {
						samples(s, in.Samples, take)
					}
				}
				closeTo(t, "gradient where it must be 0", sum, make([]float64, dim))
			}
		})
	}
}

// samples calls f with the sample covariances of n draws with covariance s, 2×2, and with
// the weight of each: draws are the nodes of the Gauss-Hermite rule that is exact up to the
// fifth power.
func samples(s [][]float64, n int, f func(of [][]float64, weight float64)) {
	a := math.Sqrt(s[0][0])
	b := s[0][1] / a
	d := math.Sqrt(s[1][1] - b*b)
	sum := [][]float64{{0, 0}, {0, 0}}
	var draw func(k int, weight float64)
	draw = func(k int, weight float64) {
		if k == n {
			f(sum, weight)
			return
		}
		for i := range 9 {
			u, v := float64(i%3-1)*math.Sqrt(3), float64(i/3-1)*math.Sqrt(3)
			p := weight
			for _, z := range []float64{u, v} {
				if z == 0 {
					p *= 4
				}
			}
			x, y := a*u, b*u+d*v
			before := [3]float64{sum[0][0], sum[0][1], sum[1][1]}
			sum[0][0], sum[0][1], sum[1][1] = before[0]+x*x/float64(n), before[1]+x*y/float64(n), before[2]+y*y/float64(n)
			sum[1][0] = sum[0][1]
			draw(k+1, p/36)
			sum[0][0], sum[0][1], sum[1][0], sum[1][1] = before[0], before[1], before[1], before[2]
		}
	}
	draw(0, 1)
}
