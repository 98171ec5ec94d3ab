package privacy

import (
	"math"
	"path/filepath"
	"slices"
	"testing"

	"tributary/internal/core/aggregate"
	"tributary/internal/test/golden"
	"tributary/optim"
)

func readGolden(t *testing.T, name string, into any) {
	t.Helper()
	golden.Decode(t, filepath.Join(golden.Dir, name+".json.gz"), into)
}

func TestGoldenEpsilon(t *testing.T) {
	var file struct {
		Cases []struct {
			Name     string
			Q, Delta float64
			Noise    float64 `json:"noise_multiplier"`
			Steps    uint64
			Want     float64 `json:"epsilon_quadrature"`
		}
		Divergences []struct {
			Q      float64
			Noise  float64 `json:"noise_multiplier"`
			Orders []float64
			Want   []float64 `json:"rdp_quadrature"`
		} `json:"rdp_values"`
	}
	if readGolden(t, "dp_rdp_epsilon", &file); len(file.Cases) == 0 || len(file.Divergences) == 0 {
		t.Fatal("the file has no cases")
	}
	for _, c := range file.Cases {
		all := NewAccountant(c.Q, c.Noise)
		opacus := Accountant{all.divergences[:slices.Index(orders, firstLargeOrder)]} // The file has only its orders.
		if got := opacus.Epsilon(c.Steps, c.Delta); !(math.Abs(got-c.Want) <= 1e-9) {
			t.Errorf("%s: epsilon %.12f, want %.12f", c.Name, got, c.Want)
		}
		if got := all.Epsilon(c.Steps, c.Delta); !(got <= c.Want+1e-9) || c.Want > 0.5 && got < c.Want-1e-9 {
			t.Errorf("%s: epsilon %.12f with all orders, and %.12f with those of Opacus", c.Name, got, c.Want)
		}
	}
	for _, c := range file.Divergences {
		for i, got := range divergences(c.Q, c.Noise, c.Orders) {
			if want := c.Want[i]; !(math.Abs(got-want) <= 1e-9*want+1e-13) {
				t.Errorf("rate %v, noise %v, order %v: divergence %v, want %v", c.Q, c.Noise, c.Orders[i], got, want)
			}
		}
	}
}

// TestGoldenAdaptiveClip replays the file with its recorded draws: on a fine grid to the file's tolerance, and on the grid
// of real jobs to that of float32.
func TestGoldenAdaptiveClip(t *testing.T) {
	var file struct {
		Cases []struct {
			Name       string
			Hyper      map[string]float64
			Updates    [][][]float64
			CountDraws []float64   `json:"normal_bit"`
			SumDraws   [][]float64 `json:"normal_update"`
			ClipAfter  []float64   `json:"clip_after"`
			Result     [][]float64
		}
	}
	if readGolden(t, "dp_fedavg_adaptive_clip", &file); len(file.Cases) == 0 {
		t.Fatal("the file has no cases")
	}
	for _, c := range file.Cases {
		for _, tolerance := range []float64{1e-10, 1e-5} {
			h := c.Hyper
			rule := NewMean[float64](&Plan{Settings: Settings{Noise: 1, Expected: int(h["clients"])}}).(*mean[float64])
			rule.clip, rule.quantile, rule.rate, rule.countNoise, rule.sumNoise = h["clip0"], h["target_quantile"], h["lr_C"], h["sigma_b"], 0
			if z := h["noise_multiplier"]; z > 0 {
				rule.sumNoise = sumNoise(z, rule.countNoise)
			}
			if tolerance < 1e-5 {
				rule.clipUnits, rule.countUnits, rule.margin = 1<<50, 1<<50, 0
			}
			model := make([]float64, len(c.Result[0]))
			runner := newRunner(t, rule, len(model), 2, SimulationKey(1))
			for round, updates := range c.Updates {
				rule.normal = func(key Key, dst []float64, at int) {
					if key == SimulationKey(1).with("count", uint64(round+1)) {
						dst[0] = c.CountDraws[round]
						return
					}
					copy(dst, c.SumDraws[round][at:])
				}
				for i, x := range step(t, runner, updates...) {
					model[i] += h["server_lr"] * x
					if want := c.Result[round][i]; !(math.Abs(model[i]-want) <= tolerance*max(1, math.Abs(want))) {
						t.Fatalf("%s, round %d: parameter %d is %v, want %v within %v", c.Name, round+1, i, model[i], want, tolerance)
					}
				}
				if got, want := rule.clip*math.Exp(runner.State()[0]), c.ClipAfter[round]; !(math.Abs(got-want) <= tolerance*want) {
					t.Fatalf("%s, round %d: the norm is %v, want %v within %v", c.Name, round+1, got, want, tolerance)
				}
			}
		}
	}
}

// step aggregates one round of updates.
func step(t *testing.T, r *aggregate.Runner[float64], updates ...[]float64) []float64 {
	t.Helper()
	all := make([]aggregate.Contribution[float64], len(updates))
	for i, x := range updates {
		all[i].Meta, all[i].G[optim.Delta] = aggregate.Meta{Rank: i, Examples: float64(1 + 100*i), Loss: 3}, x
	}
	in, err := r.Step(all)
	if err != nil || in.Null || in.Loss != 0 || in.Examples != 1 || in.Share != 1 {
		t.Fatalf("the update rule sees loss %v, examples %v, share %v, null %v: %v", in.Loss, in.Examples, in.Share, in.Null, err)
	}
	return in.G[optim.Delta]
}
