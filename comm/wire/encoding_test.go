package wire

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"tributary/internal/base/rng"
	"tributary/internal/base/seeded"
)

// whole are the encodings of whole chunks, and the error that each may make in a
// number x of a block whose greatest magnitude is most.
var whole = []struct {
	Encoding
	off func(x, most float64) float64
}{
	{F32, func(x, _ float64) float64 { return 0 }},
	{BF16, func(x, _ float64) float64 { return math.Abs(x)*0x1p-8 + 1e-45 }},
	{F16, func(x, _ float64) float64 { return math.Abs(x)*0x1p-11 + 0x1p-25 }},
	{Int8, func(_, most float64) float64 { return most/127*(1+1e-4) + 1e-34 }},
	{Int4, func(_, most float64) float64 { return most/7*(1+0x1p-6) + 1e-34 }},
	{TopK, func(x, _ float64) float64 { return math.Abs(x) }},
	{Sign, func(_, most float64) float64 { return most }},
}

// drawNumbers are some that every encoding carries.
func drawNumbers(t *rapid.T) []float32 {
	n := rapid.IntRange(1, 700).Draw(t, "n")
	r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "numbers"), 0))
	scale := math.Pow(10, float64(rapid.IntRange(-12, 3).Draw(t, "exponent")))
	x := make([]float32, n)
	for i := range x {
		switch r.IntN(8) {
		case 0: // stays 0
		case 1:
			x[i] = float32(scale) // ties
		default:
			x[i] = float32(r.NormFloat64() * scale)
		}
	}
	return x
}

// What comes out is near to what went in, in parts as well as whole, and encoding
// again gives the same bytes.
func TestEncodings(t *testing.T) {
	for _, w := range whole {
		t.Run(w.String(), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				x := drawNumbers(t)
				how := How{Key: rng.New(rapid.Uint64().Draw(t, "key"), "encode"), First: rapid.IntRange(0, 1<<30).Draw(t, "first"), Keep: rapid.SampledFrom([]float64{0.001, 0.01, 0.3, 1}).Draw(t, "keep")}
				tail := w.Append([]byte("before"), x, &how)[6:]
				if len(tail) != w.Bytes(len(x), &how) || !bytes.Equal(tail, w.Append(nil, x, &how)) {
					t.Fatalf("%d bytes, want the same %d each time", len(tail), w.Bytes(len(x), &how))
				}
				if bad, err := w.Check(tail, len(x)); bad >= 0 || err != nil {
					t.Fatalf("refused: number %d, %v", bad, err)
				}
				y := make([]float32, len(x))
				w.Decode(y, tail, len(x), 0)
				eachBlock(0, len(x), func(_, lo, hi int) {
					most := 0.0
					for _, v := range x[lo:hi] {
						most = max(most, math.Abs(float64(v)))
					}
					for i := lo; i < hi; i++ {
						if off := math.Abs(float64(x[i]) - float64(y[i])); off > w.off(float64(x[i]), most) {
							t.Fatalf("number %d: %v became %v in a block up to %v", i, x[i], y[i], most)
						}
					}
				})
				lo := rapid.IntRange(0, len(x)).Draw(t, "lo")
				part := make([]float32, rapid.IntRange(0, len(x)-lo).Draw(t, "part"))
				w.Decode(part, tail, len(x), lo)
				for i, v := range part {
					if math.Float32bits(v) != math.Float32bits(y[lo+i]) {
						t.Fatalf("number %d is %v alone and %v among all", lo+i, v, y[lo+i])
					}
				}
			})
		})
	}
}

// TopK keeps what a plain sort would, of equal numbers the first.
func TestTopK(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x := drawNumbers(t)
		k := rapid.IntRange(1, len(x)).Draw(t, "k")
		order := make([]uint32, len(x))
		for i := range order {
			order[i] = uint32(i)
		}
		slices.SortStableFunc(order, func(a, b uint32) int { return int(magnitude(x[b])) - int(magnitude(x[a])) })
		slices.Sort(order[:k])
		if got := top(x, k); !slices.Equal(got, order[:k]) {
			t.Fatalf("%d of %v: %v, want %v", k, x, got, order[:k])
		}
	})
}

// The mean of what Int8 makes of numbers is the numbers.
func TestInt8IsUnbiased(t *testing.T) {
	const draws = 4000
	r := rand.New(rand.NewPCG(1, 2))
	x := make([]float32, 300)
	for i := range x {
		x[i] = float32(r.NormFloat64())
	}
	sum, y := make([]float64, len(x)), make([]float32, len(x))
	for step := range uint64(draws) {
		how := How{Key: rng.New(7, "encode").With(step), First: 512}
		Int8.Decode(y, Int8.Append(nil, x, &how), len(x), 0)
		for i, v := range y {
			sum[i] += float64(v)
		}
	}
	for i, s := range sum {
		const step = 4. / 127 // of a block that reaches 4 or less
		if off := math.Abs(s/draws - float64(x[i])); off > 5*step/2/math.Sqrt(draws) {
			t.Errorf("the mean of %v is off by %v", x[i], off)
		}
	}
}

// Seeds stands for the sum that its weights say, wherever the chunk lies.
func TestSeeds(t *testing.T) {
	sum := seeded.Sum{Vectors: seeded.Vectors{Key: 5, Kind: seeded.Normals}, Weights: []float32{1, -2, 0.25}}
	all := make([]float32, 900)
	sum.Combine(all, 0, sum.Weights)
	for _, at := range []int{0, 100, 257} {
		tail := Seeds.Append(nil, nil, &How{First: at, Sum: sum})
		if want := Seeds.Bytes(300, &How{Sum: sum}); len(tail) != want {
			t.Errorf("%d bytes, want %d", len(tail), want)
		}
		if bad, err := Seeds.Check(tail, 300); bad >= 0 || err != nil {
			t.Errorf("refused: %d, %v", bad, err)
		}
		part := make([]float32, 200)
		if Seeds.Decode(part, tail, 300, 50); !slices.Equal(part, all[at+50:at+250]) {
			t.Errorf("chunk at %d has other numbers than the whole", at)
		}
	}
	sum.Weights = []float32{2e38, 2e38}
	if bad, err := Seeds.Check(Seeds.Append(nil, nil, &How{Sum: sum}), 1); bad != 0 || err != nil {
		t.Errorf("a sum beyond float32 is number %d, %v", bad, err)
	}
}

// Frozen: the bits of jobs follow from these.
func TestGoldenTails(t *testing.T) {
	x := []float32{0, 1, -0.5, 0.25, 3, -3, 0.1, 1e-9, 2}
	how := How{Key: rng.New(1, "encode"), First: 4096, Keep: 0.25}
	for e, want := range map[Encoding]string{
		BF16: "0000803f00bf803e404040c0cd3d89300040",
		F16:  "0000003c00b80034004200c2662e00000040",
		Int8: "0683c13c002aeb0b7f81040055",
		TopK: "04000000050000000800000000004040000040c000000040",
		Sign: "c1168c3f2400",
	} {
		if got := fmt.Sprintf("%x", e.Append(nil, x, &how)); got != want {
			t.Errorf("%v: %s, want %s", e, got, want)
		}
	}
}

func TestFirstNonFinite(t *testing.T) {
	inf := float32(math.Inf(1))
	for _, c := range []struct {
		e    Encoding
		x    float32
		want int
	}{
		{F32, math.MaxFloat32, -1}, {F32, -inf, 2}, {F32, float32(math.NaN()), 2}, {BF16, math.MaxFloat32, 2}, {BF16, 3e38, -1},
		{F16, 65519, -1}, {F16, -65520, 2}, {Int8, math.MaxFloat32, -1}, {Int8, inf, 2}, {TopK, inf, 2}, {Sign, inf, 2},
	} {
		x := []float32{0, 1, c.x, inf}[:3]
		if got := c.e.FirstNonFinite(x); got != c.want {
			t.Errorf("%v of %v: %d, want %d", c.e, x, got, c.want)
		}
		tail := c.e.Append(nil, x, &How{Keep: 1})
		if bad, err := c.e.Check(tail, len(x)); c.want < 0 && (bad >= 0 || err != nil) {
			t.Errorf("%v of %v is refused: %d, %v", c.e, x, bad, err)
		}
	}
}

func TestEncodingNames(t *testing.T) {
	for e := range Encoding(20) {
		if got, ok := EncodingNamed(e.String()); ok != (e != Rows && e != Null && e <= Int4) || ok && got != e {
			t.Errorf("%v: %v, %v", e, got, ok)
		}
	}
}

// Whatever passes Check is decoded to finite numbers, whole or in parts.
func FuzzEncodings(f *testing.F) {
	x := make([]float32, 300)
	for i := range x {
		x[i] = float32(i%17) - 8
	}
	for _, w := range whole {
		tail := w.Append(nil, x, &How{Keep: 0.02})
		f.Add(uint8(w.Encoding), len(x), tail)
		for _, at := range []int{0, 3, 7, len(tail) - 1} {
			bad := slices.Clone(tail)
			bad[at] = 0xff
			f.Add(uint8(w.Encoding), len(x), bad)
		}
		f.Add(uint8(w.Encoding), len(x), tail[:len(tail)-1])
		f.Add(uint8(w.Encoding), len(x)+1, tail)
	}
	for kind := range seeded.NumKinds {
		tail := Seeds.Append(nil, nil, &How{First: 1 << 20, Sum: seeded.Sum{Vectors: seeded.Vectors{Kind: kind}, Weights: []float32{1, 1e37, -3}}})
		f.Add(uint8(Seeds), 300, tail)
		f.Add(uint8(Seeds), 300, tail[:len(tail)-1])
		tail = slices.Clone(tail)
		tail[15] = 0x7f // a place beyond all models
		f.Add(uint8(Seeds), 300, tail)
	}
	f.Add(uint8(Rows), 1, []byte{1})
	f.Add(uint8(255), 0, []byte{})
	f.Fuzz(func(t *testing.T, e uint8, n int, tail []byte) {
		if n < 0 || n > 1<<12 {
			return // chunks are as long as the layout says
		}
		bad, err := Encoding(e).Check(tail, n)
		if bad >= n && n > 0 {
			t.Fatalf("number %d of %d is not finite", bad, n)
		}
		if bad >= 0 || err != nil {
			return
		}
		y := make([]float32, n)
		Encoding(e).Decode(y, tail, n, 0)
		if i := FirstNonFinite(y); i >= 0 {
			t.Fatalf("number %d is %v", i, y[i])
		}
		for _, lo := range []int{n / 3, n - n/5} {
			part := make([]float32, (n-lo)/2)
			if Encoding(e).Decode(part, tail, n, lo); !bytes.Equal(Bytes32(part), Bytes32(y[lo:lo+len(part)])) {
				t.Fatalf("numbers from %d are not those among all", lo)
			}
		}
	})
}

// BenchmarkEncodings is the work of a worker and of a shard on a full chunk, against the
// bytes of its numbers.
func BenchmarkEncodings(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 2))
	x := make([]float32, 1<<18)
	for i := range x {
		x[i] = float32(r.NormFloat64())
	}
	y, how := make([]float32, len(x)), How{Keep: 0.01}
	for _, w := range whole {
		tail := w.Append(nil, x, &how)
		b.Run(w.String()+"/encode", func(b *testing.B) {
			b.SetBytes(int64(4 * len(x)))
			for b.Loop() {
				tail = w.Append(tail[:0], x, &how)
			}
		})
		b.Run(w.String()+"/decode", func(b *testing.B) {
			b.SetBytes(int64(4 * len(x)))
			for b.Loop() {
				if bad, err := w.Check(tail, len(x)); bad >= 0 || err != nil {
					b.Fatal(bad, err)
				}
				w.Decode(y, tail, len(x), 0)
			}
		})
	}
}
