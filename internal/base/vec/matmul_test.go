package vec

import (
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"testing"

	"gonum.org/v1/gonum/blas"
	"gonum.org/v1/gonum/blas/gonum"
)

func TestFusedMulAdd(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	exact := func(x float32) *big.Float { return new(big.Float).SetPrec(2000).SetFloat64(float64(x)) }
	for range 200_000 {
		x, y := math.Float32frombits(r.Uint32()), math.Float32frombits(r.Uint32())
		z := -x * y * float32(1+r.Float64()*math.Pow(2, -float64(r.IntN(60))))
		if r.IntN(4) == 0 { // products that end in the middle between two numbers
			x, y = float32(r.IntN(1<<12)|1), float32(r.IntN(1<<13)|1)
			z = float32(math.Ldexp(float64(1+r.IntN(1<<23)), r.IntN(40)-60))
		}
		if !finite32(bytes32(x, y, z)) {
			continue
		}
		want, _ := new(big.Float).Add(new(big.Float).Mul(exact(x), exact(y)), exact(z)).Float32()
		if got := fusedMulAdd(x, y, z); got != want {
			t.Fatalf("%g·%g + %g = %g, want %g", x, y, z, got, want)
		}
	}
}

func bytes32(x ...float32) []byte {
	var b []byte
	for _, v := range x {
		u := math.Float32bits(v)
		b = append(b, byte(u), byte(u>>8), byte(u>>16), byte(u>>24))
	}
	return b
}

// element is one element of a product as it is defined.
func element[T Float](c T, a, b Matrix[T], i, j int, r Rounding) T {
	at := func(x Matrix[T], i, j int) T {
		if x.Turned {
			i, j = j, i
		}
		return x.Data[i*x.Stride+j]
	}
	for k := range a.Cols {
		x, y := at(a, i, k), at(b, k, j)
		switch {
		case r == Twice:
			c += T(x * y)
		case short[T]():
			c = T(fusedMulAdd(float32(x), float32(y), float32(c)))
		default:
			c = T(math.FMA(float64(x), float64(y), float64(c)))
		}
	}
	return c
}

func randomMatrix[T Float](r *rand.Rand, rows, cols int, turned bool) Matrix[T] {
	x := Matrix[T]{Rows: rows, Cols: cols, Stride: cols + r.IntN(3), Turned: turned}
	outer := rows
	if turned {
		x.Stride, outer = rows+r.IntN(3), cols
	}
	x.Data = make([]T, max(0, (outer-1)*x.Stride+min(x.Stride, max(rows*cols/max(outer, 1), 0))))
	for i := range x.Data {
		x.Data[i] = T(r.NormFloat64())
	}
	return x
}

func testProducts[T Float](t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	var m Multiplier[T]
	for _, s := range [][3]int{{1, 1, 1}, {8, 5, 32}, {7, 3, 31}, {9, 300, 33}, {64, 17, 10}, {100, 257, 40}, {3, 0, 4}, {97, 8, 64}, {0, 3, 2}, {16, 40, 0}} {
		for turned := range 4 {
			for _, rounding := range []Rounding{Twice, Fused} {
				a, b := randomMatrix[T](r, s[0], s[1], turned&1 > 0), randomMatrix[T](r, s[1], s[2], turned&2 > 0)
				c := randomMatrix[T](r, s[0], s[2], false)
				got := c
				got.Data = append([]T{}, c.Data...)
				m.Add(got, a, b, rounding)
				for i, v := range got.Data {
					row, col := i/max(c.Stride, 1), i%max(c.Stride, 1)
					want := c.Data[i] // between the rows nothing changes
					if col < c.Cols {
						want = element(want, a, b, row, col, rounding)
					}
					if v != want {
						t.Fatalf("%v, turned %b, fused %v: element (%d, %d) is %v, want %v", s, turned, rounding, row, col, v, want)
					}
				}
			}
		}
	}
}

func TestMultiplier(t *testing.T) {
	for _, p := range paths(t) {
		t.Run(p.String(), func(t *testing.T) {
			force(t, p)
			testProducts[float32](t)
		})
	}
	t.Run("float64", testProducts[float64])
}

// Products beside gonum's.
func BenchmarkMultiplier(b *testing.B) {
	r := rand.New(rand.NewPCG(7, 8))
	for _, s := range [][3]int{{1024, 1024, 1024}, {64, 784, 256}, {64, 256, 10}, {16, 144, 784}} {
		x, y, c := randomMatrix[float32](r, s[0], s[1], false), randomMatrix[float32](r, s[1], s[2], false), randomMatrix[float32](r, s[0], s[2], false)
		yt := y
		yt.Turned, yt.Stride = true, s[1]
		run := func(name string, f func()) {
			b.Run(fmt.Sprintf("%dx%dx%d/%s", s[0], s[1], s[2], name), func(b *testing.B) {
				for b.Loop() {
					f()
				}
				b.ReportMetric(2*float64(s[0]*s[1]*s[2])*float64(b.N)/b.Elapsed().Seconds()/1e9, "GFLOP/s")
			})
		}
		run("gonum", func() {
			gonum.Implementation{}.Sgemm(blas.NoTrans, blas.NoTrans, s[0], s[2], s[1], 1, x.Data, x.Stride, y.Data, y.Stride, 1, c.Data, c.Stride)
		})
		var m Multiplier[float32]
		for _, p := range assembly(b) {
			run(p.String(), func() { force(b, p); m.Add(c, x, y, Fused) })
		}
		run("turned", func() { m.Add(c, x, yt, Fused) })
		run("twice", func() { m.Add(c, x, y, Twice) })
	}
}
