package aggregate

import (
	"errors"
	"math"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func newMean(t interface{ Fatal(...any) }, by string) Rule[float32] {
	r, err := New[float32](Config{Rule: "mean", By: by}, 3)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// weigh solves a step of the given contributions.
func weigh(t interface{ Fatal(...any) }, r Solver, ms ...Meta) *Step {
	k := &Step{}
	k.Begin(r.Spec(), 1, 1, ms, nil)
	if err := Solve(r, k); err != nil {
		t.Fatal(err)
	}
	return k
}

func TestNew(t *testing.T) {
	if _, err := New[float64](Config{Rule: "maen"}, 3); !errors.Is(err, ErrUnknownRule) || !strings.Contains(err.Error(), `did you mean "mean"?`) {
		t.Errorf("New of a misspelt rule: %v", err)
	}
	_, err := New[float64](Config{By: "example", Hyper: map[string]any{"bye": 1}}, 3)
	if !errors.Is(err, ErrHyper) || !strings.Contains(err.Error(), `did you mean "examples"?`) || !strings.Contains(err.Error(), `mean has no hyper-parameters: leave out "bye"`) {
		t.Errorf("New: %v, want both problems with suggestions", err)
	}
	if _, err := New[float64](Config{Rule: "mgda", By: ByUniform}, 3); !errors.Is(err, ErrHyper) {
		t.Errorf("New of a rule that does not weigh, by: uniform: %v, want an error", err)
	}
	r, err := New[float64](Config{}, 2)
	if err != nil || weigh(t, r, Meta{Examples: 1}, Meta{Examples: 3}).Weights[1] != 0.75 {
		t.Errorf("New with defaults: %v, want a mean by examples", err)
	}
}

func TestMeanWeights(t *testing.T) {
	for _, c := range []struct {
		name, by string
		ms       []Meta
		want     []float64
		idle     bool
	}{
		{"uniform", "uniform", []Meta{{Examples: 1}, {Examples: 9}, {}, {Examples: 2}}, []float64{.25, .25, .25, .25}, false},
		{"examples", "examples", []Meta{{Examples: 1}, {Examples: 3}}, []float64{.25, .75}, false},
		{"none stands for any", "examples", []Meta{{}, {Examples: math.NaN()}, {Examples: -1}}, []float64{0, 0, 0}, true},
		{"nobody", "examples", nil, nil, true},
	} {
		k := weigh(t, newMean(t, c.by), c.ms...)
		if !slices.Equal(k.Weights, c.want) || k.Idle != c.idle {
			t.Errorf("%s: weights %v, idle: %v; want %v, %v", c.name, k.Weights, k.Idle, c.want, c.idle)
		}
	}
}

// meanTwin is the obviously right mean in float64, element by element.
func meanTwin(in [][]float32, w []float64, n int) []float64 {
	out := make([]float64, n)
	for j := range out {
		for i := range in {
			if in[i] != nil {
				out[j] += w[i] * float64(in[i][j])
			}
		}
	}
	return out
}

func TestMeanProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, n := rapid.IntRange(1, 6).Draw(t, "m"), rapid.IntRange(0, 9).Draw(t, "n")
		r := newMean(t, rapid.SampledFrom(Bys).Draw(t, "by"))
		ms, in := make([]Meta, m), make([][]float32, m)
		for i := range ms {
			ms[i] = Meta{Rank: i, Examples: float64(rapid.IntRange(1, 1000).Draw(t, "examples"))}
			in[i] = rapid.SliceOfN(rapid.Float32Range(-1e3, 1e3), n, n).Draw(t, "in")
		}
		k := weigh(t, r, ms...)
		w, sum := k.Weights, 0.0
		for i := range w {
			sum += w[i]
		}
		if math.Abs(sum-1) > 1e-15*float64(m) {
			t.Fatalf("weights %v sum to %v", w, sum)
		}
		buf := slices.Repeat([]float32{-77}, n+2) // sentinels, and out starts dirty
		out := buf[1 : n+1]
		r.Combine(k, &Span[float32]{Rows: in, Out: out})
		if buf[0] != -77 || buf[n+1] != -77 {
			t.Fatal("written outside out")
		}
		for j, want := range meanTwin(in, w, n) {
			if got := float64(out[j]); math.Abs(got-want) > 1e-6*1e3 {
				t.Fatalf("out[%d] = %v, want %v", j, got, want)
			}
			// Exactly: products rounded, sums in rank order, one after the other.
			var exact float32
			for i := range in {
				p := float32(float64(float32(w[i])) * float64(in[i][j])) // exact in float64, rounded once
				if i == 0 {
					exact = p
				} else {
					exact = float32(float64(exact) + float64(p))
				}
			}
			if math.Float32bits(exact) != math.Float32bits(out[j]) {
				t.Fatalf("out[%d] = %x, want %x", j, out[j], exact)
			}
		}
	})
}

// The order of ranks decides the rounding: 1e8, 1, −1e8 is not 1e8, −1e8, 1.
func TestMeanOrder(t *testing.T) {
	r, k := newMean(t, "uniform"), &Step{Weights: []float64{1, 1, 1}}
	var a, b [1]float32
	r.Combine(k, &Span[float32]{Rows: [][]float32{{1e8}, {1}, {-1e8}}, Out: a[:]})
	r.Combine(k, &Span[float32]{Rows: [][]float32{{1e8}, {-1e8}, {1}}, Out: b[:]})
	if a[0] != 0 || b[0] != 1 {
		t.Errorf("sums %v and %v, want 0 and 1", a, b)
	}
}

func TestOnePassesThrough(t *testing.T) {
	r := newMean(t, "examples")
	x := []float32{0, float32(math.Copysign(0, -1)), 1e-45, -3.4e38, float32(math.Inf(1)), 0.1}
	out := make([]float32, len(x))
	r.Combine(weigh(t, r, Meta{Rank: 1, Examples: 3}), &Span[float32]{Rows: [][]float32{x}, Out: out})
	for i := range x {
		if math.Float32bits(out[i]) != math.Float32bits(x[i]) {
			t.Errorf("%v became %v", x[i], out[i])
		}
	}
}

func TestMeanAllocatesNothing(t *testing.T) {
	r := newMean(t, "uniform")
	k, s := weigh(t, r, Meta{}, Meta{Rank: 1}), &Span[float32]{Rows: [][]float32{{1, 2}, {3, 4}}, Out: make([]float32, 2)}
	if a := testing.AllocsPerRun(10, func() { r.Combine(k, s) }); a != 0 {
		t.Errorf("Combine allocates %v times", a)
	}
}

func TestDeps(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range strings.Fields(string(out)) {
		ours := strings.HasPrefix(p, "tributary/") && !slices.Contains([]string{"tributary/internal/core/aggregate", "tributary/internal/base/solve", "tributary/optim", "tributary/layout", "tributary/internal/base/mistake", "tributary/internal/base/portable", "tributary/internal/base/rng", "tributary/internal/base/vec", "tributary/internal/base/role"}, p)
		if ours || p == "net" || p == "log/slog" || strings.Contains(strings.Split(p, "/")[0], ".") && p != "golang.org/x/sys/cpu" && !strings.HasPrefix(p, "github.com/hbollon/go-edlib") {
			t.Errorf("aggregate depends on %s", p)
		}
	}
}

func BenchmarkCombine(b *testing.B) {
	r := newMean(b, "examples")
	const n, m = 2048, 4
	k, s := &Step{}, &Span[float32]{Out: make([]float32, n)}
	for range m {
		k.Weights, s.Rows = append(k.Weights, 1.0/m), append(s.Rows, make([]float32, n))
	}
	b.ReportAllocs()
	b.SetBytes(4 * n * m)
	for b.Loop() {
		r.Combine(k, s)
	}
}
