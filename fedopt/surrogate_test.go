package fedopt

import (
	"encoding/json"
	"math"
	"path/filepath"
	"testing"

	files "tributary/internal/test/golden"
)

// TestGoldenSurrogate replays sso.json: a linear model, a batch a step, one step a round.
func TestGoldenSurrogate(t *testing.T) {
	b, err := files.Open(filepath.Join(ownGolden, "rl", "sso.json.gz"))
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Cases []struct {
			Name  string
			Hyper struct {
				Loss, Schedule string
				Eta, Expand    float64
				Steps          int     `json:"inner_steps"`
				Init           float64 `json:"init_step"`
				C, Backtrack   float64
			}
			X       [][]float64
			Y       []float64
			Weights []float64
			Steps   []struct {
				Rows    []int
				Weights []float64
				Evals   int `json:"function_evals"`
			}
		}
	}
	if err := json.Unmarshal(b, &file); err != nil || len(file.Cases) == 0 {
		t.Fatalf("%d cases: %v", len(file.Cases), err)
	}
	for _, c := range file.Cases {
		t.Run(c.Name, func(t *testing.T) {
			h := c.Hyper
			if h.Init != 1 || h.C != 0.5 || h.Backtrack != 0.9 {
				t.Fatalf("%+v: the constants are others here", h)
			}
			trainer, w := NewTrainer[float64](LocalWork{Surrogate: h.Steps}, len(c.Weights)), c.Weights
			for n, s := range c.Steps {
				eta := h.Eta
				if h.Schedule == "stochastic" {
					eta *= float64(float32(math.Sqrt(float64(n + 1)))) // as the reference rounds it
				}
				evals := 0
				at := func(w []float64) (f []float64) {
					for _, i := range s.Rows {
						sum := 0.0
						for j, x := range c.X[i] {
							sum += x * w[j]
						}
						f = append(f, sum)
					}
					return f
				}
				var f0, g0 []float64
				r := &Round[float64]{X: w, Steps: 1, LR: 1 / eta, Growth: h.Expand, Delta: make([]float64, len(w))}
				r.Hold = func(_ int, w []float64) float64 {
					f0, g0 = at(w), nil
					for k, i := range s.Rows {
						if g := 2 * (f0[k] - c.Y[i]); h.Loss == "mse" {
							g0 = append(g0, g)
						} else {
							g0 = append(g0, 1/(1+math.Exp(-f0[k]))-c.Y[i])
						}
					}
					return 1
				}
				r.Near = func(w, g []float64) (sum float64) {
					f, n := at(w), float64(len(s.Rows))
					if g == nil {
						evals++
					}
					clear(g)
					for k, i := range s.Rows {
						d := f[k] - f0[k]
						sum += (g0[k]*f[k]*r.LR + d*d) / n
						for j := range g {
							g[j] += (g0[k]*r.LR + 2*d) / n * c.X[i][j]
						}
					}
					return sum
				}
				trainer.Train(r)
				next := make([]float64, len(w))
				for j := range w {
					next[j] = w[j] + r.Delta[j]
					if !(math.Abs(next[j]-s.Weights[j]) <= 1e-9) {
						t.Fatalf("step %d: weight %d is %v, want %v", n+1, j, next[j], s.Weights[j])
					}
				}
				if w = next; evals != s.Evals {
					t.Errorf("step %d: %d evaluations, want %d", n+1, evals, s.Evals)
				}
			}
		})
	}
}
