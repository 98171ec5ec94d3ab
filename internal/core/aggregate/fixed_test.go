package aggregate

import (
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"tributary/internal/base/vec"
)

// stepOf is a solved step of a rule with the given contributions and, if it wants them,
// their norms.
func stepOf(t interface{ Fatal(...any) }, r Solver, present []Meta, rows [][]float32) *Step {
	k := new(Step)
	k.Begin(r.Spec(), 1, 1, present, make([]float64, r.Spec().State))
	for pass := range max(1, len(r.Spec().Passes)) {
		if pass < len(r.Spec().Passes) {
			sums := make([]float64, len(rows))
			for i, x := range rows {
				if sums[i] = vec.Dot(x, x); r.Spec().Passes[pass].Sums == Greatest {
					sums[i] = vec.MaxAbs(x)
				}
			}
			k.Sums = append(k.Sums, sums)
		}
		if err := Solve(r, k); err != nil {
			t.Fatal(err)
		}
	}
	return k
}

// A sum in fixed point is that of the rounded terms, in whatever order and batches they are
// added, up to the largest elements that a job lets in. A mean is as exact as promised.
func TestFixedPoint(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		bound := math.Ldexp(1+rapid.Float64Range(0, 1).Draw(t, "bound"), rapid.IntRange(-20, 20).Draw(t, "exponent"))
		r, err := New[float32](Config{}, 100)
		if err != nil {
			t.Fatal(err)
		}
		r = InFixedPoint(r, bound, 0)
		m, n := rapid.IntRange(1, 30).Draw(t, "contributions"), rapid.IntRange(1, 40).Draw(t, "elements")
		rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
		rows, present, examples := make([][]float32, m), make([]Meta, m), 0.0
		full := rapid.Bool().Draw(t, "full")
		for i := range rows {
			present[i] = Meta{Rank: i, Examples: float64(1 + rng.IntN(1<<rng.IntN(29)))}
			examples += present[i].Examples
			for range n {
				x := bound * (2*rng.Float64() - 1) * math.Exp(-10*rng.Float64())
				if full {
					x = bound * Traveled * (1 - 1e-7)
				}
				rows[i] = append(rows[i], float32(x))
			}
		}
		k := stepOf(t, r, present, rows)
		out, sum := make([]float32, n), make([]int64, n)
		r.Combine(k, &Span[float32]{Rows: rows, Out: out})
		for left := rng.Perm(m); len(left) > 0; {
			batch := make([]int64, n)
			for range 1 + rng.IntN(len(left)) {
				vec.AddRounded(batch, rows[left[0]:left[0]+1], 0, k.Coef[left[0]:left[0]+1])
				left = left[1:]
			}
			for j, x := range batch {
				sum[j] += x
			}
		}
		for j := range n {
			exact, mean := new(big.Int), new(big.Rat)
			for i, x := range rows {
				term, _ := new(big.Float).SetFloat64(math.RoundToEven(float64(x[j]) * k.Coef[i])).Int(nil)
				exact.Add(exact, term)
				mean.Add(mean, new(big.Rat).Mul(new(big.Rat).SetFloat64(float64(x[j])), big.NewRat(int64(present[i].Examples), int64(examples))))
			}
			if !exact.IsInt64() || exact.Int64() != sum[j] {
				t.Fatalf("element %d: the sum is %v, want %v", j, sum[j], exact)
			}
			if want := float32(float64(sum[j]) * k.Coef[m]); out[j] != want {
				t.Fatalf("element %d: the mean is %v, want %v", j, out[j], want)
			}
			want, _ := mean.Float64()
			if off := math.Abs(float64(sum[j])*k.Coef[m] - want); off > float64(m)*math.Ldexp(bound, -62)+1e-15*math.Abs(want) {
				t.Fatalf("element %d of %d contributions within %v: the mean is off by %v", j, m, bound, off)
			}
		}
	})
}

// What a foldable rule says that a contribution weighs by itself is what it weighs, up to a
// factor that all have in common, and nobody else has a say in it.
func TestOwnWeights(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	folds := 0
	for _, name := range Names() {
		rule, err := New[float32](Config{Rule: name}, 9)
		if err != nil || rule.Spec().Fold == NoFold {
			continue
		}
		folds++
		present, rows := make([]Meta, 9), make([][]float32, 9)
		for i := range rows {
			present[i] = Meta{Rank: i, Examples: float64(1 + r.IntN(100)), Steps: uint64(1 + r.IntN(10)), Staleness: uint64(r.IntN(5)), Loss: r.Float64()}
			for range 20 {
				rows[i] = append(rows[i], float32(r.NormFloat64()*float64(i)/3))
			}
		}
		k := stepOf(t, rule, present, rows)
		for i := range rows {
			if common := k.Weights[0] / k.Own[0]; math.Abs(k.Weights[i]-k.Own[i]*common) > 1e-14*math.Abs(k.Weights[i]) {
				t.Errorf("%s: contribution %d weighs %v, and %v by itself: the first %v and %v", name, i, k.Weights[i], k.Own[i], k.Weights[0], k.Own[0])
			}
			if alone := stepOf(t, rule, present[i:i+1], rows[i:i+1]); alone.Own[0] != k.Own[i] {
				t.Errorf("%s: contribution %d weighs %v among others, and %v alone", name, i, k.Own[i], alone.Own[0])
			}
		}
		out, want := make([]float32, 20), make([]float32, 20)
		rule.Combine(k, &Span[float32]{Rows: rows, Out: want})
		fixed := InFixedPoint(rule, 100, 0)
		fixed.Combine(stepOf(t, fixed, present, rows), &Span[float32]{Rows: rows, Out: out})
		for j := range out {
			if !(math.Abs(float64(out[j]-want[j])) <= 1e-5) {
				t.Errorf("%s: element %d is %v in fixed point, want %v", name, j, out[j], want[j])
			}
		}
	}
	if folds < 9 {
		t.Errorf("only %d rules can be folded", folds)
	}
}

// Clipping takes contributions of any size, and then its bound is that of the sums.
func TestFixedPointClipped(t *testing.T) {
	for _, c := range []Config{{Clip: 1}, {Rule: "norm_clipping", Hyper: map[string]any{"c": 1.0}}, {Rule: "norm_clipping", Hyper: map[string]any{"c": 1e12}}} {
		plain, err := New[float32](c, 3)
		if err != nil {
			t.Fatal(err)
		}
		rule := InFixedPoint(plain, 10, 0)
		if rule.Spec().Bound != 0 {
			t.Errorf("%+v: takes elements up to %v only", c, rule.Spec().Bound)
		}
		present := []Meta{{Rank: 0, Examples: 1}, {Rank: 1, Examples: 5}, {Rank: 2, Examples: 2}}
		rows := [][]float32{{3e9, 4e9}, {0.25, -0.5}, {-1, 0}}
		got, want := make([]float32, 2), make([]float32, 2)
		rule.Combine(stepOf(t, rule, present, rows), &Span[float32]{Rows: slices.Clone(rows), Out: got})
		plain.Combine(stepOf(t, plain, present, rows), &Span[float32]{Rows: rows, Out: want})
		for j := range got {
			if !(math.Abs(float64(got[j]-want[j])) <= 1e-6*math.Abs(float64(want[j]))) {
				t.Errorf("%+v: element %d is %v, want %v", c, j, got[j], want[j])
			}
		}
	}
}

func BenchmarkFixedPoint(b *testing.B) {
	const m, n = 10, 1 << 20
	for _, fixed := range []bool{false, true} {
		rule, _ := New[float32](Config{}, m)
		if fixed {
			rule = InFixedPoint(rule, 1e3, 0)
		}
		present, rows := make([]Meta, m), make([][]float32, m)
		for i := range rows {
			present[i], rows[i] = Meta{Rank: i, Examples: float64(i + 1)}, slices.Repeat([]float32{0.25, -0.5}, n/2)
		}
		k, out := stepOf(b, rule, present, rows), make([]float32, n)
		b.Run(map[bool]string{false: "floating", true: "fixed"}[fixed], func(b *testing.B) {
			b.SetBytes(4 * m * n)
			b.ReportAllocs()
			for b.Loop() {
				rule.Combine(k, &Span[float32]{Rows: rows, Out: out})
			}
		})
	}
}
