package objective

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"testing"

	"tributary/tape"
)

// A file of steps: tensors of the objective's own are given once, and the first batch may
// set some of them.
func init() {
	replays["legendretron"] = func(t *testing.T, file []byte) {
		var g struct {
			golden
			Cases []struct {
				Name   string
				Inputs struct {
					Classes       int
					Hidden, Depth float64
					Params        map[string]any
				}
				Steps []struct {
					Inputs map[string]any
					Expect struct {
						expect
						LogProbability any `json:"log_probability"`
						State          map[string]any
					}
				}
			}
		}
		if err := json.Unmarshal(file, &g); err != nil {
			t.Fatal(err)
		}
		tol := tolerance{1e-7, 1e-8} // the reference's softplus(x) is x above 20: off by 2e-9
		for _, c := range g.Cases {
			t.Run(c.Name, func(t *testing.T) {
				l, err := New(Config{Rule: g.Objective, Hyper: map[string]any{"hidden": c.Inputs.Hidden, "depth": c.Inputs.Depth}})
				if err != nil {
					t.Fatal(err)
				}
				own := map[string][]float64{}
				for k, v := range c.Inputs.Params {
					own[k] = list(v)
				}
				for i, s := range c.Steps {
					begin := func() {
						l.begin(t, s.Inputs)
						for _, x := range l.Own(l.Hyper(), c.Inputs.Classes) {
							l.Column(x.Name, x.Shape[0], x.Shape[1], own[x.Name])
						}
					}
					if begin(); i == 0 {
						l.First()
						for k := range s.Expect.State {
							own[k] = slices.Clone(l.Value(k).Data())
						}
						begin()
					}
					for k, v := range s.Expect.State {
						near(t, k, own[k], list(v), tol)
					}
					near(t, "log-probabilities", l.Answers().Data(), list(s.Expect.LogProbability), tol)
					l.check(t, &s.Expect.expect, tol)
				}
			})
		}
	}
}

// Files of densities have features and parameters in place of scores: f is linear in both,
// less |x|²/2 if only the mean is sought. The momentum is the update rule's.
func init() {
	type rows [][]float64
	type inputs struct {
		Features    string
		Theta0      []float64
		Theta       []float64
		C, Nu       float64
		Gamma, Beta float64
		LR          float64
		Data, Noise rows
	}
	// take gives l the data and noise at theta, and returns its value and the gradient by theta.
	take := func(t *testing.T, l *Loss, features string, theta []float64, data, noise rows,
		own string, at *float64) (value float64, grad []float64, by float64) {
		all, labels := append(slices.Clone(data), noise...), make([]int, len(data)+len(noise))
		z, q := make([]float64, 2*len(all)), make([]float64, len(all))
		x := make(rows, len(all)) // derivatives of f by theta
		for i, row := range all {
			if i < len(data) {
				labels[i] = 1
			}
			for _, v := range row {
				x[i] = append(x[i], v)
				q[i] -= v*v/2 + math.Log(2*math.Pi)/2
			}
			for _, v := range row {
				if features == "quadratic" {
					x[i] = append(x[i], -v*v/2)
				} else {
					z[2*i+1] -= v * v / 2
				}
			}
			for j, v := range x[i] {
				z[2*i+1] += theta[j] * v
			}
		}
		l.Begin(labels)
		l.Column("logits", len(all), 2, z)
		l.Column("log_density", len(all), 1, q)
		l.Column(own, 1, 1, []float64{*at})
		if math.IsNaN(*at) {
			l.First()
			*at = l.Value(own).Float()
		}
		value, g := l.Take("logits", own)
		grad = make([]float64, len(theta))
		for i := range x {
			for j, v := range x[i] {
				grad[j] += g[0].Data()[2*i+1] * v
			}
		}
		*at = l.Value(own).Float()
		return value, grad, g[1].Float()
	}
	replays["meco"] = func(t *testing.T, file []byte) {
		var g struct {
			golden
			Cases []struct {
				Name   string
				Inputs inputs
				Steps  []struct {
					Inputs inputs
					Expect struct {
						LogU         float64   `json:"log_u"`
						GradEstimate []float64 `json:"grad_estimate"`
						Theta        []float64
						Value        float64
					}
				}
			}
		}
		if err := json.Unmarshal(file, &g); err != nil {
			t.Fatal(err)
		}
		tol := g.Tolerance["float64"]
		for _, c := range g.Cases {
			t.Run(c.Name, func(t *testing.T) {
				l, err := New(Config{Rule: "meco", Hyper: map[string]any{"gamma": c.Inputs.Gamma}})
				if err != nil {
					t.Fatal(err)
				}
				theta, logU, v := c.Inputs.Theta0, math.NaN(), []float64(nil)
				for _, s := range c.Steps {
					value, grad, _ := take(t, l, c.Inputs.Features, theta, s.Inputs.Data, s.Inputs.Noise, "log_u", &logU)
					near(t, "value", []float64{value}, []float64{s.Expect.Value}, tol)
					near(t, "log_u", []float64{logU}, []float64{s.Expect.LogU}, tol)
					near(t, "gradient", grad, s.Expect.GradEstimate, tol)
					if v == nil {
						v = slices.Clone(grad)
					}
					for i := range v {
						v[i] += c.Inputs.Beta * (grad[i] - v[i])
						theta[i] -= c.Inputs.LR * v[i]
					}
					near(t, "theta", theta, s.Expect.Theta, tol)
				}
			})
		}
	}
	replays["nce"] = func(t *testing.T, file []byte) {
		var g struct {
			golden
			Cases []struct {
				Name   string
				Inputs inputs
				Expect struct {
					Value float64
					Grad  struct{ Theta, C []float64 }
				}
			}
		}
		if err := json.Unmarshal(file, &g); err != nil {
			t.Fatal(err)
		}
		tol := g.Tolerance["float64"]
		for _, c := range g.Cases {
			t.Run(c.Name, func(t *testing.T) {
				l, err := New(Config{Rule: "nce", Hyper: map[string]any{"nu": c.Inputs.Nu}})
				if err != nil {
					t.Fatal(err)
				}
				value, grad, by := take(t, l, c.Inputs.Features, c.Inputs.Theta, c.Inputs.Data, c.Inputs.Noise, "constant", &c.Inputs.C)
				near(t, "value", []float64{value}, []float64{c.Expect.Value}, tol)
				near(t, "gradient by theta", grad, c.Expect.Grad.Theta, tol)
				near(t, "gradient by c", []float64{by}, c.Expect.Grad.C, tol)
			})
		}
	}
}

// A file of steps with a number for each example, which ids name.
func init() {
	replays["aldr"] = func(t *testing.T, file []byte) {
		var g struct {
			golden
			Cases []struct {
				Name   string
				Inputs map[string]any
				Steps  []struct {
					Inputs map[string]any
					Expect struct {
						expect
						Lambda []float64
					}
				}
				Final struct{ Lambda []float64 } `json:"expect_final"`
			}
		}
		if err := json.Unmarshal(file, &g); err != nil {
			t.Fatal(err)
		}
		tol := g.Tolerance["float64"]
		for _, c := range g.Cases {
			t.Run(c.Name, func(t *testing.T) {
				all := make([]float64, int(c.Inputs["samples"].(float64)))
				delete(c.Inputs, "samples")
				l, err := New(Config{Rule: "aldr", Hyper: c.Inputs})
				if err != nil {
					t.Fatal(err)
				}
				for i := range all {
					all[i] = l.Memory(l.Hyper())
				}
				for _, s := range c.Steps {
					ids := list(s.Inputs["ids"])
					delete(s.Inputs, "ids")
					l.begin(t, s.Inputs)
					now := make([]float64, len(ids))
					for i, id := range ids {
						now[i] = all[int(id)]
					}
					l.Column(Memory, len(ids), 1, now)
					l.check(t, &s.Expect.expect, tol)
					near(t, "lambda", l.Value(Memory).Data(), s.Expect.Lambda, tol)
					for i, id := range ids {
						all[int(id)] = l.Value(Memory).Data()[i]
					}
				}
				near(t, "lambda of all", all, c.Final.Lambda, tol)
			})
		}
	}
}

// Files of road have what the networks put out: the adversary's score is a line of the
// model's for each example.
func init() {
	const name = "road of recorded networks"
	road, _ := Lookup("road")
	Register(Def{Name: name, Hidden: true, Hypers: road.Hypers, Loss: func(b *Batch) tape.Value {
		return b.fair(b.Get("y_logit"), func(f tape.Value, fixed bool) tape.Value {
			slope, offset := b.Get("s_slope"), b.Get("s_offset")
			if fixed {
				slope, offset = slope.Detach(), offset.Detach()
			}
			return f.Mul(slope).Add(offset)
		}, func() tape.Value { return b.Get("ratio_raw") })
	}})
	replays["road"] = func(t *testing.T, file []byte) {
		var g struct {
			golden
			Cases []struct {
				Name   string
				Inputs map[string]any
				Expect struct {
					expect
					GradSensitive map[string]any `json:"grad_sensitive"`
					GradRatio     map[string]any `json:"grad_ratio"`
				}
			}
		}
		if err := json.Unmarshal(file, &g); err != nil {
			t.Fatal(err)
		}
		for _, c := range g.Cases {
			t.Run(c.Name, func(t *testing.T) {
				in := c.Inputs
				l, err := New(Config{Rule: name, Hyper: map[string]any{"variant": in["variant"], "lambda": in["lambda"], "tau": in["tau"]}})
				if err != nil {
					t.Fatal(err)
				}
				in["group"] = in["sensitive"]
				for k := range in {
					if _, ok := in[k].([]any); !ok || k == "sensitive" {
						delete(in, k)
					}
				}
				l.begin(t, in)
				maps.Copy(c.Expect.Grad, c.Expect.GradSensitive)
				maps.Copy(c.Expect.Grad, c.Expect.GradRatio)
				l.check(t, &c.Expect.expect, g.Tolerance["float64"])
			})
		}
	}
}

// Files of the calibrator have three copies of each example.
func init() {
	replays["correctness_aware"] = func(t *testing.T, file []byte) {
		var g golden
		if err := json.Unmarshal(file, &g); err != nil {
			t.Fatal(err)
		}
		for _, c := range g.Cases {
			t.Run(c.Name, func(t *testing.T) {
				l, err := New(Config{Rule: g.Objective})
				if err != nil {
					t.Fatal(err)
				}
				copies := list(c.Inputs["transformed_logits"])
				delete(c.Inputs, "transformed_logits")
				l.begin(t, c.Inputs)
				k := l.Value("logits").Cols()
				l.Column("transformed", len(copies)/k, k, copies)
				delete(c.Expect.Grad, "temperature") // within the formula
				l.check(t, &c.Expect, g.Tolerance["float64"])
			})
		}
	}
}

// Objectives with tensors or memory of their own stay finite for whatever finite scores.
func TestOwnGuards(t *testing.T) {
	for _, name := range Names() {
		d, _ := Lookup(name)
		if d.Game || d.Alone || d.Own == nil && d.Memory == nil {
			continue
		}
		for what, score := range map[string]func(i int) float64{
			"scores of 1e4": func(i int) float64 { return []float64{1e4, -1e4, 0, 1e4, 3}[i%5] },
			"equal scores":  func(int) float64 { return 2.5 }, "zeros": func(int) float64 { return 0 },
		} {
			for _, n := range []int{12, 1, 0} {
				l, err := New(Config{Rule: name})
				if err != nil {
					t.Fatal(err)
				}
				k, remembered := 2, n
				if e := l.Encoder; e != nil {
					if k = e.Features(l.Hyper()); e.Queue != nil {
						remembered = e.Queue(l.Hyper())
					}
				}
				z, group, by := make([]float64, k*n), make([]float64, n), []string{"logits"}
				for i := range z {
					z[i] = score(i)
				}
				l.Begin(make([]int, n))
				l.Column("logits", n, k, z)
				l.Column(View, n, k, z)
				l.Column(OfShadow, 2*n, k, slices.Repeat(z, 2))
				l.Column(OfPast, 2*n, k, slices.Repeat(z, 2))
				l.Column("group", n, 1, group)
				l.Column(Features, n, 1, z[:n])
				if l.Memory != nil {
					l.Column(Memory, remembered, 1, slices.Repeat([]float64{l.Memory(l.Hyper())}, remembered))
				}
				if l.Own != nil {
					for _, x := range l.Own(l.Hyper(), 2) {
						l.Column(x.Name, x.Shape[0], x.Shape[1], slices.Repeat([]float64{0.1}, x.Len))
						by = append(by, x.Name)
					}
				}
				value, grads := l.Take(by...)
				all := []float64{value}
				for _, g := range grads {
					all = append(all, g.Data()...)
				}
				if slices.ContainsFunc(all, func(x float64) bool { return x-x != 0 }) {
					t.Errorf("%s, %s, %d examples: %v", name, what, n, all)
				}
			}
		}
	}
}
