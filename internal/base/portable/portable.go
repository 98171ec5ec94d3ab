// Package portable has elementary functions whose results are bitwise identical on all processors. Those of package math
// are not, so two replicas of a shard would drift apart with them.
//
// Stored jobs keep their results, so each function rounds as package math of Go 1.26 does on x86 with FMA. That fixes the
// methods and their coefficients: Shibata's for Exp, and those of FDLIBM for Log and Expm1. A conversion to float64
// keeps the compiler from fusing a product with a sum.
package portable

import "math"

// ln2High and ln2Low add up to ln 2. The product of ln2High and an exponent is exact.
const ln2High, ln2Low = 0x1.62e42feep-1, 0x1.a39ef35793c76p-33

// Exp returns eˣ. It overflows from 2^1023.5 on.
func Exp(x float64) float64 {
	const high, low = 0.69314718055966295651160180568695068359375, 0.28235290563031577122588448175013436025525412068e-12
	k := math.RoundToEven(x * math.Log2E)
	switch {
	case math.IsNaN(x):
		return x
	case k > 1023:
		return math.Inf(1)
	case k < -1075:
		return 0
	}
	r := math.FMA(-k, low, math.FMA(-k, high, x)) / 16
	series := 1.0 / 40320
	for _, c := range [...]float64{1.0 / 5040, 1.0 / 720, 1.0 / 120, 1.0 / 24, 1.0 / 6, 1.0 / 2, 1} {
		series = math.FMA(series, r, c)
	}
	y := float64(r * series) // This is eʳ − 1. Each product with y + 2 doubles r.
	for range 3 {
		y = float64(y * (y + 2))
	}
	return math.Ldexp(math.FMA(y, y+2, 1), int(k))
}

// Log returns ln x. For every subnormal x the result is about −709.
func Log(x float64) float64 {
	if !isPositiveFinite(x) {
		return math.Log(x)
	}
	bits := math.Float64bits(x)
	k := float64(int(bits>>52) - 1023)
	m := math.Float64frombits(bits&(1<<52-1) | 1023<<52)
	if m > math.Sqrt2 {
		m = float64(m / 2)
		k++
	}
	f := m - 1
	s := f / (2 + f)
	square := s * s
	fourth := square * square
	odd := polynomial(fourth, 0x1.2f112df3e5244p-3, 0x1.7466496cb03dep-3, 0x1.2492494229359p-2, 0x1.5555555555593p-1)
	even := polynomial(fourth, 0x1.39a09d078c69fp-3, 0x1.c71c51d8e78afp-3, 0x1.999999997fa04p-2)
	series := float64(square*odd) + float64(fourth*even)
	half := float64(f / 2 * f)
	small := float64(s*(half+series)) + float64(k*ln2Low)
	return float64(k*ln2High) - (half - small - f)
}

// Pow returns x to the power y, with the special cases of [math.Pow].
func Pow(x, y float64) float64 {
	whole, fraction := math.Modf(math.Abs(y))
	if !isPositiveFinite(x) || !(fraction > 0) || math.Abs(y) == 0.5 {
		return math.Pow(x, y) // These cases need no exponential.
	}
	if fraction > 0.5 {
		fraction--
		whole++
	}
	product, scale := Exp(float64(fraction*Log(x))), int64(0)
	base, exponent := math.Frexp(x)
	for n, baseScale := uint64(whole), int64(exponent); n > 0; n /= 2 {
		if n%2 == 1 {
			product *= base
			scale += baseScale
		}
		base, exponent = math.Frexp(base * base)
		baseScale = 2*baseScale + int64(exponent)
	}
	if y < 0 {
		product = 1 / product
		scale = -scale
	}
	const beyondRange = 1 << 16
	return math.Ldexp(product, int(min(max(scale, -beyondRange), beyondRange)))
}

// Expm1 returns eˣ − 1, and stays accurate near 0.
func Expm1(x float64) float64 {
	size := math.Abs(x)
	if !(size >= 0x1p-54 && x > -56*math.Ln2 && x < 1024*math.Ln2) {
		return math.Expm1(x) // The result is x, −1 or infinity.
	}
	k := 0.0
	if size >= 1.5*math.Ln2 {
		k = math.Copysign(math.Floor(float64(size*math.Log2E)+0.5), x)
	} else if size > 0.5*math.Ln2 {
		k = math.Copysign(1, x)
	}
	high, low := x-float64(k*ln2High), float64(k*ln2Low)
	r := high - low
	lost := high - r - low
	half := float64(r / 2 * r)
	p := polynomial(half, -0x1.afdb76e09c32dp-23, 0x1.0cfca86e65239p-18, -0x1.4ce199eaadbb7p-14, 0x1.a01a019fe5585p-10, -0x1.11111111110f4p-5, 1)
	q := 3 - float64(r/2*p)
	ratio := float64(half * ((p - q) / (6 - float64(r*q))))
	return scaleMinusOne(r, float64(r*(ratio-lost))-lost-half, int(k))
}

// scaleMinusOne returns 2ᵏ·(1 + r − e) − 1. It adds in the order that loses the fewest digits.
func scaleMinusOne(r, e float64, k int) float64 {
	switch {
	case k == 0:
		return r - e
	case k == -1:
		return math.Ldexp(r-e-1, k)
	case k == 1 && r < -0.25:
		return math.Ldexp(r+0.5-e, k)
	case k < 0 || k > 56:
		return math.Ldexp(r-e+1, k) - 1
	case k < 20:
		return math.Ldexp(r-e+(1-math.Ldexp(1, -k)), k)
	}
	return math.Ldexp(r-(e+math.Ldexp(1, -k))+1, k)
}

// Hypot returns √(x² + y²) without an overflow of the squares.
func Hypot(x, y float64) float64 {
	long := max(math.Abs(x), math.Abs(y))
	if !isPositiveFinite(long) {
		return math.Hypot(x, y)
	}
	ratio := min(math.Abs(x), math.Abs(y)) / long
	return float64(long * math.Sqrt(1+float64(ratio*ratio)))
}

func isPositiveFinite(x float64) bool { return x > 0 && x <= math.MaxFloat64 }

// polynomial evaluates a polynomial at x. The coefficient of the highest power comes first.
func polynomial(x float64, coefficients ...float64) float64 {
	sum := coefficients[0]
	for _, c := range coefficients[1:] {
		sum = float64(sum*x) + c
	}
	return sum
}
