package aggregate

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"tributary/layout"
	"tributary/optim"
)

// ranksOf is a number of ranks that a rule works with.
func ranksOf(name string) int {
	if name == "config_pair" {
		return 2
	}
	return 9
}

// combineAll runs steps of a rule with the same contributions and returns the last
// result, with the step that led to it.
func combineAll[T optim.Float](t testing.TB, cfg Config, rows [][]T, losses, examples []float64, steps int) ([]T, *Step) {
	t.Helper()
	rule, err := New[T](cfg, len(rows))
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New([]layout.Tensor{{Name: "x", Shape: []int{len(rows[0])}}}, 3)
	if err != nil {
		t.Fatal(err)
	}
	run := NewRunner(rule, l, RunnerOptions{Shards: 2, Ranks: len(rows)})
	var cs []Contribution[T]
	for i, x := range rows {
		c := Contribution[T]{Meta: Meta{Rank: i, Loss: 1, Examples: 1}}
		if losses != nil {
			c.Loss = losses[i]
		}
		if examples != nil {
			c.Examples = examples[i]
		}
		c.G[optim.Grad] = x
		cs = append(cs, c)
	}
	var in optim.Input[T]
	for range steps {
		if in, err = run.Step(cs); err != nil {
			t.Fatalf("%s: %v", cfg.Rule, err)
		}
	}
	if in.Null {
		return make([]T, len(rows[0])), run.Solved()
	}
	return in.G[optim.Grad], run.Solved()
}

func randomRows(r *rand.Rand, m, n int) [][]float64 {
	rows := make([][]float64, m)
	for i := range rows {
		for range n {
			rows[i] = append(rows[i], r.NormFloat64()+0.5)
		}
	}
	return rows
}

func convertRows[T optim.Float](rows [][]float64) [][]T {
	out := make([][]T, len(rows))
	for i, x := range rows {
		for _, v := range x {
			out[i] = append(out[i], T(v))
		}
	}
	return out
}

func largest[T optim.Float](x []T) float64 {
	top := 0.0
	for _, v := range x {
		top = max(top, math.Abs(float64(v)))
	}
	return top
}

// Whatever finite numbers come, every rule gives finite ones, for several steps.
func TestFinite(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 5))
	for _, name := range Names() {
		m := ranksOf(name)
		for _, c := range []struct {
			name string
			row  func(i int) []float64
		}{
			{"all equal", func(int) []float64 { return []float64{1, -2, 3, 0, 0.1} }},
			{"all zero", func(int) []float64 { return make([]float64, 5) }},
			{"one not zero", func(i int) []float64 { return []float64{float64(i / (m - 1)), 0, 0, 0, 0} }},
			{"opposite", func(i int) []float64 { s := float64(1 - 2*(i%2)); return []float64{s, -2 * s, 3 * s, 0, s} }},
			{"1e30 beside 1e-30", func(i int) []float64 {
				x := []float64{0, 0, 1, 0, 0}
				x[i%5] = 1
				for j := range x {
					x[j] *= []float64{1e30, 1e-30}[i%2]
				}
				return x
			}},
			{"any scale", func(int) []float64 {
				x := make([]float64, 5)
				for j := range x {
					x[j] = r.NormFloat64() * math.Pow(10, 60*r.Float64()-30)
				}
				return x
			}},
		} {
			var rows [][]float64
			for i := range m {
				rows = append(rows, c.row(i))
			}
			for _, loss := range []float64{1, 0, 1e30, 1e-30, -1} {
				losses := slices.Repeat([]float64{loss}, m)
				losses[0] = 2
				long, _ := combineAll(t, Config{Rule: name}, rows, losses, nil, 3)
				short, _ := combineAll(t, Config{Rule: name}, convertRows[float32](rows), losses, nil, 3)
				for j := range long {
					if x, y := long[j], float64(short[j]); math.IsNaN(x+y) || math.IsInf(x+y, 0) {
						t.Errorf("%s, %s, loss %g: %v in float64, %v in float32", name, c.name, loss, long, short)
						break
					}
				}
			}
		}
	}
}

// Who has which rank changes nothing but rounding, where a rule does not say so.
func TestPermutedRanks(t *testing.T) {
	ordered := map[string]string{"pcgrad": "draws an order by rank", "random": "draws weights by rank", "mda": "of equally wide sets it takes the first", "bulyan": "the last to be chosen tie, and the lowest rank is in",
		"bloop": "rank 0 is named", "fltrust": "rank 0 is named", "monna": "rank 0 is named", "paretoda": "rank 0 is named", "gem": "rank 0 is named", "a_gem": "rank 0 is named"}
	r := rand.New(rand.NewPCG(6, 6))
	for _, name := range Names() {
		for range 20 {
			m := ranksOf(name)
			rows, losses, examples := randomRows(r, m, 12), make([]float64, m), make([]float64, m)
			for i := range losses {
				losses[i], examples[i] = 1+r.Float64(), float64(1+r.IntN(9))
			}
			perm := r.Perm(m)
			if why := ordered[name]; strings.HasSuffix(why, "named") {
				at := slices.Index(perm, 0)
				perm[0], perm[at] = perm[at], perm[0]
			} else if why != "" {
				continue
			}
			var rows2 [][]float64
			var losses2, examples2 []float64
			for _, i := range perm {
				rows2, losses2, examples2 = append(rows2, rows[i]), append(losses2, losses[i]), append(examples2, examples[i])
			}
			a, k := combineAll(t, Config{Rule: name}, rows, losses, examples, 1)
			weights := make([]float64, m) // the step belongs to the runner
			for i := range k.Rows {
				weights[k.Rows[i].Rank] = k.Weights[i]
			}
			b, k := combineAll(t, Config{Rule: name}, rows2, losses2, examples2, 1)
			for i := range k.Rows {
				if w := weights[perm[k.Rows[i].Rank]]; math.Abs(w-k.Weights[i]) > 1e-6*max(1, math.Abs(w)) {
					t.Fatalf("%s: weight %v becomes %v with other ranks", name, w, k.Weights[i])
				}
			}
			for j := range a {
				if math.Abs(a[j]-b[j]) > 1e-6*largest(a) {
					t.Fatalf("%s: %v becomes %v with other ranks", name, a, b)
				}
			}
		}
	}
}

// notScaled are rules whose result is not scaled with the contributions, and what
// they hold on to instead. docs/reference/aggregation.md says so too.
var notScaled = map[string]string{
	"adaptive_clipping": "its two thresholds",
	"bloop":             "a fixed number beside norms", "centered_clipping": "tau", "geometric_median": "nu", "m_config": "Adam's scaling",
	"nash_mtl": "max_norm", "norm_clipping": "c", "qffl": "learning rate and losses",
}

func TestScaledRows(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 7))
	for _, name := range Names() {
		if notScaled[name] != "" {
			continue
		}
		for range 20 {
			rows := randomRows(r, ranksOf(name), 12)
			a, _ := combineAll(t, Config{Rule: name}, rows, nil, nil, 1)
			for _, x := range rows {
				for j := range x {
					x[j] *= 7
				}
			}
			b, _ := combineAll(t, Config{Rule: name}, rows, nil, nil, 1)
			for j := range a {
				if math.Abs(7*a[j]-b[j]) > 1e-6*largest(b) {
					t.Fatalf("%s: %v becomes %v for contributions 7 times as long", name, a, b)
				}
			}
		}
	}
}

// No contribution loses by a step along UPGrad or DualProj but what the ridge lets
// it: with M = G/t + ε·1, M·w ≥ 0.
func TestHarmNobody(t *testing.T) {
	r := rand.New(rand.NewPCG(8, 8))
	conflicts := 0
	for _, name := range []string{"upgrad", "dualproj"} {
		for range 500 {
			rows := randomRows(r, 2+r.IntN(9), 1+r.IntN(12))
			_, k := combineAll(t, Config{Rule: name}, rows, nil, nil, 1)
			g := k.gram()
			for i, gain := range g.Times(k.Weights) {
				if gain < 0 {
					conflicts++
				}
				if g.Trace() >= 1e-4 && gain < -1e-4*g.Trace()*k.Weights[i]-1e-10*g.Trace() {
					t.Fatalf("%s harms contribution %d of %v by %v", name, i, rows, -gain)
				}
			}
		}
	}
	if conflicts == 0 {
		t.Error("the ridge was never needed")
	}
}

// With f outliers of any size, robust rules stay within what the others span in every
// coordinate; Krum takes one of them.
func TestOutliers(t *testing.T) {
	r := rand.New(rand.NewPCG(9, 9))
	for _, c := range []Config{
		{Rule: "krum"}, {Rule: "krum", Hyper: map[string]any{"variant": "byzfl"}}, {Rule: "krum", Hyper: map[string]any{"variant": "torchjd"}},
		{Rule: "multi_krum"}, {Rule: "median"}, {Rule: "trimmed_mean"}, {Rule: "mean_around_median"}, {Rule: "bulyan"}, {Rule: "mda"}, {Rule: "smea"},
		{Rule: "nnm"}, {Rule: "nnm", Hyper: map[string]any{"rule": "krum"}},
		{Rule: "geometric_median", Hyper: map[string]any{"iterations": 100}}, {Rule: "nnm", Hyper: map[string]any{"rule": "geometric_median", "hyper": map[string]any{"iterations": 100}}},
	} {
		for _, by := range Bys {
			c.By = by
			for range 50 {
				f, m := 1+r.IntN(2), 12
				honest := randomRows(r, m-f, 6)
				rows := slices.Clone(honest)
				size := math.Pow(10, 2+28*r.Float64())
				for range f {
					bad := randomRows(r, 1, 6)[0]
					for j := range bad {
						bad[j] *= size
					}
					rows = slices.Insert(rows, r.IntN(len(rows)+1), bad)
				}
				h := map[string]any{"f": f}
				if d, _ := Lookup(c.Rule); !slices.ContainsFunc(d.Hypers, func(h optim.Hyper) bool { return h.Name == "f" }) {
					delete(h, "f")
				}
				for k, v := range c.Hyper {
					h[k] = v
				}
				got, _ := combineAll(t, Config{Rule: c.Rule, By: by, Hyper: h}, rows, nil, nil, 1)
				for j, x := range got {
					lo, hi := math.Inf(1), math.Inf(-1)
					for _, row := range honest {
						lo, hi = min(lo, row[j]), max(hi, row[j])
					}
					if x < lo-1e-12 || x > hi+1e-12 {
						t.Fatalf("%+v with %d outliers of size %g: coordinate %d is %v, honest ones are from %v to %v", c, f, size, j, x, lo, hi)
					}
				}
				if c.Rule == "krum" && !slices.ContainsFunc(honest, func(x []float64) bool { return slices.Equal(x, got) }) {
					t.Fatalf("%+v took no honest contribution", c)
				}
			}
		}
	}
}

// Contributions that stand for equally many examples are combined as if examples did
// not count, to the last bit.
func TestEqualExamples(t *testing.T) {
	r := rand.New(rand.NewPCG(10, 10))
	for _, name := range Names() {
		if d, _ := Lookup(name); d.By == "" {
			continue
		}
		rows := randomRows(r, ranksOf(name), 12)
		a, _ := combineAll(t, Config{Rule: name, By: ByUniform}, rows, nil, nil, 2)
		b, _ := combineAll(t, Config{Rule: name, By: ByExamples}, rows, nil, slices.Repeat([]float64{0.3}, len(rows)), 2)
		if !slices.Equal(a, b) {
			t.Errorf("%s: %v uniform, %v by equal examples", name, a, b)
		}
	}
}

// Where weights stand inside a sum, two equal contributions are one with twice the
// examples.
func TestExamplesAreCopies(t *testing.T) {
	r := rand.New(rand.NewPCG(11, 11))
	for _, name := range []string{"mean", "median", "geometric_median", "norm_clipping", "dualproj"} {
		for range 50 {
			rows, examples, copies := randomRows(r, 4, 5), make([]float64, 4), [][]float64(nil)
			for i := range rows {
				examples[i] = float64(1 + r.IntN(3))
				for range int(examples[i]) {
					copies = append(copies, rows[i])
				}
			}
			var hyper map[string]any
			if name == "dualproj" { // whose ridge is not quite that of the copies
				hyper = map[string]any{"reg_eps": 1e-9}
			}
			a, _ := combineAll(t, Config{Rule: name, By: ByExamples, Hyper: hyper}, rows, nil, examples, 1)
			b, _ := combineAll(t, Config{Rule: name, By: ByUniform, Hyper: hyper}, copies, nil, nil, 1)
			for j := range a {
				if math.Abs(a[j]-b[j]) > 1e-5 {
					t.Fatalf("%s: %v by examples %v, %v of copies", name, a, examples, b)
				}
			}
		}
	}
}

// In float32 every rule stays near what it gives in float64.
func TestSinglePrecision(t *testing.T) {
	r := rand.New(rand.NewPCG(14, 14))
	for _, name := range Names() {
		for range 10 {
			m := ranksOf(name)
			rows, losses := convertRows[float32](randomRows(r, m, 40)), make([]float64, m)
			for i := range losses {
				losses[i] = 1 + r.Float64()
			}
			short, _ := combineAll(t, Config{Rule: name}, rows, losses, nil, 3)
			wide := make([][]float64, m)
			for i, x := range rows {
				for _, v := range x {
					wide[i] = append(wide[i], float64(v))
				}
			}
			long, _ := combineAll(t, Config{Rule: name}, wide, losses, nil, 3)
			for j, x := range long {
				if math.Abs(x-float64(short[j])) > 1e-5*largest(long) {
					t.Fatalf("%s: %v in float32, %v in float64", name, short, long)
				}
			}
		}
	}
}

func TestBadHyper(t *testing.T) {
	for _, c := range []struct {
		rule  string
		hyper map[string]any
		ranks int
		want  string
	}{
		{"krum", map[string]any{"f": 3}, 8, "krum with f = 3 needs 9 ranks, the job has 8"},
		{"multi_krum", map[string]any{"f": 3}, 8, "multi_krum with f = 3 needs 9 ranks, the job has 8"},
		{"bulyan", map[string]any{"f": 2}, 8, "bulyan with f = 2 needs 11 ranks, the job has 8"},
		{"trimmed_mean", map[string]any{"f": 4}, 8, "trimmed_mean with f = 4 needs 9 ranks, the job has 8"},
		{"median", map[string]any{"f": 4}, 8, `median has no hyper-parameters: leave out "f"`},
		{"krum", map[string]any{"f": 1.5}, 8, "krum: f: want a whole number, got 1.5"},
		{"krum", map[string]any{"variant": "papr"}, 8, `did you mean "paper"?`},
		{"fltrust", map[string]any{"trusted": 8}, 8, "fltrust: trusted: no rank 8, the job has 8"},
		{"gem", map[string]any{"memory": []any{1, 1}}, 8, "gem: memory: no rank 1, or named twice; the job has 8"},
		{"mda", map[string]any{"f": 15}, 32, "mda with f = 15 of 32 ranks would compare 565722720 subsets in every step, at most 1000000 are allowed"},
		{"smea", map[string]any{"f": 5}, 20, "would compare 15504 subsets"},
		{"upgrad", map[string]any{"preference": []any{1, 2}}, 8, "upgrad: preference has 2 numbers, the job has 8 ranks"},
		{"config_pair", nil, 8, "config_pair combines 2 ranks: take config for more"},
		{"nnm", map[string]any{"rule": "krumm"}, 8, `did you mean "krum"?`},
		{"nnm", map[string]any{"rule": "krum", "hyper": map[string]any{"f": 3}}, 8, "krum with f = 3 needs 9 ranks"},
		{"group_dro", map[string]any{"groups": []any{0, 9}}, 2, "group_dro: groups: want numbers from 0, below the number of ranks, got 9"},
		{"group_dro", map[string]any{"sizes": []any{5, 9}}, 3, "group_dro: sizes has 2 numbers, there are 3 groups"},
		{"group_dro", map[string]any{"groups": []any{0, 1}}, 8, "group_dro: groups has 2 numbers, the job has 8 ranks"},
	} {
		_, err := New[float32](Config{Rule: c.rule, Hyper: c.hyper}, c.ranks)
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s %v: %v, want one line with %q", c.rule, c.hyper, err, c.want)
		}
	}
}

// Combine allocates nothing, once its memory is there.
func TestCombineAllocatesNothing(t *testing.T) {
	r := rand.New(rand.NewPCG(12, 12))
	for _, name := range Names() {
		m, n := ranksOf(name), 700
		rows := convertRows[float32](randomRows(r, m, n))
		_, k := combineAll(t, Config{Rule: name}, rows, nil, nil, 1)
		rule, err := New[float32](Config{Rule: name}, m)
		if err != nil {
			t.Fatal(err)
		}
		s := &Span[float32]{Out: make([]float32, n), Draws: make([]float64, n)}
		for i := range k.Rows {
			s.Rows = append(s.Rows, rows[k.Rows[i].Rank])
		}
		for i := range rule.Spec().Slots {
			var slot [][]float32
			for range rule.Spec().Slots[i].vectors(m) {
				slot = append(slot, make([]float32, n))
			}
			s.Slots = append(s.Slots, slot)
		}
		s.Next = s.Slots
		if a := testing.AllocsPerRun(5, func() { rule.Combine(k, s) }); a > 0 {
			t.Errorf("%s: %v allocations", name, a)
		}
	}
}
