package vec

import (
	"bytes"
	"math"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"
)

// finite are n numbers that are finite, some of them awkward.
func finite(r *rand.Rand, n, oneOf int) []float32 {
	x := numbers(r, n, oneOf)
	for i, v := range x {
		if v-v != 0 {
			x[i] = 0
		}
	}
	return x
}

// Every way to encode gives the bytes of the portable path, wherever slices begin
// and end.
func TestEncodingPathsAgree(t *testing.T) {
	for _, p := range assembly(t) {
		r := rand.New(rand.NewPCG(1, 3))
		for n := range 300 {
			x := finite(r, n, 1+r.IntN(20))
			c, seed, off := float32(127/max(MaxAbs(x), 1e-30)), r.Uint32(), r.IntN(9)
			run := func(p Path) (out []byte, back []float32) {
				force(t, p)
				half, one, bits := make([]uint16, off+n)[off:], make([]int8, off+min(n, QuantizeMax))[off:], make([]byte, off+(n+7)/8)[off:]
				back = make([]float32, n)
				put := func() {
					for _, v := range back {
						out = append(out, byte(math.Float32bits(v)), byte(math.Float32bits(v)>>8), byte(math.Float32bits(v)>>16), byte(math.Float32bits(v)>>24))
					}
				}
				EncodeF16(half, x)
				for _, h := range half {
					out = append(out, byte(h), byte(h>>8))
				}
				DecodeF16(back, half)
				put()
				Quantize(one, x[:len(one)], c, seed)
				for _, q := range one {
					out = append(out, byte(q))
				}
				Dequantize(back[:len(one)], one, 1/c)
				put()
				Negative(bits, x)
				out = append(out, bits...)
				FromSigns(back, bits, c)
				put()
				Above(bits, x, 1)
				return append(out, bits...), back
			}
			want, _ := run(Portable)
			if got, _ := run(p); !bytes.Equal(got, want) {
				t.Fatalf("%v: %d elements differ from the portable path", p, n)
			}
		}
	}
}

func TestFiniteF16(t *testing.T) {
	for n := range 70 {
		for h := range 1 << 16 {
			if h&0x3ff > 1 && h&0x3ff < 0x3ff || h>>10&31 < 30 {
				continue
			}
			b := make([]byte, 2*n+2)
			b[2*n], b[2*n+1] = byte(h), byte(h>>8)
			if got, want := FiniteF16(b), h>>10&31 != 31; got != want {
				t.Fatalf("%#x as number %d: %v, want %v", h, n, got, want)
			}
		}
	}
}

// All numbers of half precision are what IEEE 754 says, and every float32 near them
// rounds to the nearest.
func TestF16(t *testing.T) {
	value := func(h uint16) float64 {
		e, m := int(h>>10&31), float64(h&1023)
		v := math.Ldexp(m, -24)
		if e > 0 {
			v = math.Ldexp(1024+m, e-25)
		}
		if h>>15 == 1 {
			v = -v
		}
		return v
	}
	for _, p := range append(assembly(t), Portable) {
		force(t, p)
		all := make([]uint16, 0, 1<<16)
		for h := range 1 << 16 {
			if h>>10&31 != 31 {
				all = append(all, uint16(h))
			}
		}
		x := make([]float32, len(all))
		DecodeF16(x, all)
		var near []float32
		var want []uint16
		for i, h := range all {
			if float64(x[i]) != value(h) || math.Signbit(float64(x[i])) != (h>>15 == 1) {
				t.Fatalf("%v: %#x is %v, want %v", p, h, x[i], value(h))
			}
			up := value(h + 1)
			if h&0x7fff == 0x7bff {
				up = math.Copysign(65536, up) // where infinity begins, were there more exponents
			}
			middle := float32((value(h) + up) / 2) // exact
			even := h + h&1
			near = append(near, x[i], middle, math.Nextafter32(middle, x[i]), math.Nextafter32(middle, float32(up)))
			want = append(want, h, even, h, h+1)
		}
		got := make([]uint16, len(near))
		EncodeF16(got, near)
		for i := range got {
			if got[i] != want[i] {
				t.Fatalf("%v: %v is %#x, want %#x", p, near[i], got[i], want[i])
			}
		}
	}
}

// The mean of what numbers are rounded to is the number, and each is one of its
// neighbours.
func TestQuantizeIsUnbiased(t *testing.T) {
	const draws = 1 << 14
	x := []float32{0, 0.25, -0.25, 1, -1, 126.9, -126.9, 127, -127, 63.5, 1e-3, 17.999}
	sum := make([]int, len(x))
	q := make([]int8, len(x))
	for seed := range uint32(draws) {
		Quantize(q, x, 1, hash(seed))
		for i, v := range q {
			if d := float64(v) - float64(x[i]); math.Abs(d) >= 1 {
				t.Fatalf("%v became %d", x[i], v)
			}
			sum[i] += int(v)
		}
	}
	for i, s := range sum {
		f := float64(x[i]) - math.Floor(float64(x[i]))
		if got, bound := float64(s)/draws, 5*math.Sqrt(f*(1-f)/draws)+0x1p-15; math.Abs(got-float64(x[i])) > bound {
			t.Errorf("the mean of %v is %v, want within %v", x[i], got, bound)
		}
	}
}

// Frozen: the bits of jobs with encoding int8 follow from these.
func TestQuantizeGolden(t *testing.T) {
	x := make([]float32, 12)
	for i := range x {
		x[i] = 0.5
	}
	q := make([]int8, len(x))
	Quantize(q, x, 1, 42)
	for i, c := range counts[:len(x)] { // again, in whole numbers of any size
		h := new(big.Int).SetUint64(uint64(c + 42))
		step := func(shift uint, mul int64) {
			h.Xor(h, new(big.Int).Rsh(h, shift))
			h.Mul(h, big.NewInt(mul)).Mod(h, big.NewInt(1<<32))
		}
		step(16, 0x7feb352d)
		step(15, 0x846ca68b)
		if want := int8(h.Uint64() >> 31); q[i] != want {
			t.Errorf("element %d: %d, want %d", i, q[i], want)
		}
	}
	if want := []int8{0, 1, 1, 1, 1, 0, 1, 1, 0, 0, 1, 1}; !slices.Equal(q, want) {
		t.Errorf("%v, want %v", q, want)
	}
}
