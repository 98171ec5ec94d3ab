package seeded

import (
	"fmt"
	"math"
	"testing"

	"pgregory.net/rapid"

	"tributary/internal/base/rng"
	"tributary/internal/test/deptest"
)

func TestDeps(t *testing.T) {
	deptest.Pure(t)
}

// element is what the doc says of one element, one by one.
func element(v Vectors, at, i int) float32 {
	k := v.Key.With(uint64(i))
	if v.Kind == Normals {
		return float32(k.Normal(uint64(at)))
	}
	return float32(1 - 2*int(k.Uint64(uint64(at/64))>>(at%64)&1))
}

// However a sum is cut, its elements have the bits of a plain loop.
func TestCombine(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := Vectors{rng.Key(rapid.Uint64().Draw(t, "key")), Kind(rapid.IntRange(0, int(NumKinds)-1).Draw(t, "kind"))}
		at, w := rapid.IntRange(0, 1<<40).Draw(t, "at"), rapid.SliceOfN(rapid.Float32Range(-3, 3), 0, 5).Draw(t, "weights")
		got := make([]float32, rapid.IntRange(0, 3*lanes).Draw(t, "n"))
		cut := rapid.IntRange(0, len(got)).Draw(t, "cut")
		v.Combine(got[:cut], at, w)
		v.Combine(got[cut:], at+cut, w)
		for j, x := range got {
			want := float32(0)
			for i := range w {
				want += float32(w[i] * element(v, at+j, i))
			}
			if math.Float32bits(x+0) != math.Float32bits(want+0) {
				t.Fatalf("element %d is %v, want %v", at+j, x, want)
			}
		}
	})
}

// Frozen: pushes that travel as weights mean these numbers.
func TestGolden(t *testing.T) {
	for kind, want := range map[Kind]string{
		Signs:   "[1.5 0.5 0.5 -1.5 1.5 1.5]",
		Normals: "[-0.17624044 1.1580029 -1.9727762 0.5007374 -2.4672596 1.757355]",
	} {
		x := make([]float32, 6)
		Vectors{rng.New(1, "directions"), kind}.Combine(x, 62, []float32{1, -0.5})
		if got := fmt.Sprint(x); got != want {
			t.Errorf("%s: %s, want %s", Kinds[kind], got, want)
		}
	}
}

// The vectors have the mean 0 and the variance 1, and do not depend on each other.
func TestMoments(t *testing.T) {
	const n = 1 << 16
	for kind := range NumKinds {
		a, b := make([]float32, n), make([]float32, n)
		v := Vectors{rng.New(3, "moments"), kind}
		v.Add(a, 0, 0, 1)
		v.Add(b, 0, 1, 1)
		var mean, square, both float64
		for i := range a {
			mean, square, both = mean+float64(a[i])/n, square+float64(a[i])*float64(a[i])/n, both+float64(a[i])*float64(b[i])/n
		}
		if math.Abs(mean) > 0.02 || math.Abs(square-1) > 0.03 || math.Abs(both) > 0.02 {
			t.Errorf("%s: mean %v, square %v, product %v", Kinds[kind], mean, square, both)
		}
	}
}

func TestFinite(t *testing.T) {
	inf := float32(math.Inf(1))
	for _, c := range []struct {
		kind Kind
		w    []float32
		want bool
	}{{Signs, nil, true}, {Signs, []float32{1e38}, true}, {Signs, []float32{1e38, -1e38}, false}, {Normals, []float32{1e38}, false}, {Signs, []float32{0, inf}, false}, {Signs, []float32{inf - inf}, false}} {
		if got := (Vectors{0, c.kind}).Finite(c.w); got != c.want {
			t.Errorf("%s %v: %v", Kinds[c.kind], c.w, got)
		}
	}
}

func BenchmarkCombine(b *testing.B) {
	dst, w := make([]float32, 1<<18), make([]float32, 16)
	for i := range w {
		w[i] = float32(i)
	}
	for kind := range NumKinds {
		b.Run(Kinds[kind], func(b *testing.B) {
			b.SetBytes(int64(4 * len(dst)))
			for b.Loop() {
				Vectors{1, kind}.Combine(dst, 0, w)
			}
		})
	}
}
