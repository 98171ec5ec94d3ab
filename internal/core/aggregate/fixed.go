package aggregate

import (
	"math"
	"slices"

	"tributary/internal/base/vec"
	"tributary/optim"
)

// InFixedPoint makes a rule that can be folded ([Spec.Fold]) add whole numbers of 64 bits
// in place of floating point:
//
//	out = Σᵢ round(2ˢ·ownᵢ·inᵢ) · weight/(2ˢ·own)
//
// with [Step.Own] and Step.Weights, whose quotient is the same for all contributions. The
// sum is exact, so that it has the same bits in whatever order and parts contributions are
// added. The scale 2ˢ is the largest that leaves room for all of them: it follows from bound,
// which no element may exceed, and from room, which Σ|ownᵢ| is not to exceed. Where it does,
// or room is 0, the sum itself takes its place, and contributions can be added only when all are
// known. An element of a mean is wrong by less than m·2⁻⁶³·bound·room/Σ|ownᵢ| before it is
// rounded to T, for m contributions.
//
// A rule that shortens contributions takes any, and its own bound stands in place of the
// given one. It can then combine the leading role only. Rules that cannot be folded are
// returned as they are.
func InFixedPoint[T optim.Float](r Rule[T], bound, room float64) Rule[T] {
	if c, ok := r.(*clipped[T]); ok {
		return clip(InFixedPoint(c.rule, c.clip, 0), c.clip)
	}
	if r.Spec().Fold == NoFold {
		return r
	}
	f := &fixed[T]{Solver: r, spec: *r.Spec(), room: room, bound: bound}
	f.spec.Fixed = true
	if !f.spec.Shortens {
		f.spec.Bound = bound
	}
	f.spec.Coef = func(rows int) int { return rows + 1 }
	return f
}

// InFixedPointUnbounded is like [InFixedPoint], but takes any finite element. Where all contributions stay within usual,
// the result has the same bits. Any other element gets a coarser scale, which follows from its own values.
func InFixedPointUnbounded[T optim.Float](r Rule[T], usual, room float64) Rule[T] {
	r = InFixedPoint(r, usual, room)
	if f, ok := r.(*fixed[T]); ok && !f.spec.Shortens {
		f.spec.Bound, f.unbounded = 0, true
	}
	return r
}

// Traveled is the factor by which an element may exceed [Spec.Bound] after compression. It allows for half precision,
// which rounds up by 2⁻⁹ of the value.
const Traveled = 1 + 1.0/128

// Beyond returns the index of the first element of x whose magnitude exceeds bound or is NaN. It returns −1 if there is
// none, or if bound is 0.
func Beyond(x []float32, bound float64) int {
	if bound == 0 || vec.MaxAbs(x) <= bound {
		return -1
	}
	return slices.IndexFunc(x, func(v float32) bool { return !(math.Abs(float64(v)) <= bound) })
}

// fixed is a rule that weighs, in fixed point. Its scalars are a factor 2ˢ·ownᵢ for each
// row, and one for the sum.
type fixed[T optim.Float] struct {
	Solver
	spec      Spec
	room      float64
	bound     float64 // the magnitude of elements that the scale leaves room for
	unbounded bool    // larger elements may occur
}

// Spec returns the description of the aggregation rule.
func (r *fixed[T]) Spec() *Spec { return &r.spec }

// Solve runs the inner solver, and derives the factors that convert each contribution to 64-bit fixed point and the
// factor that converts their sum back.
func (r *fixed[T]) Solve(k *Step) {
	in := *k
	in.Coef = nil
	r.Solver.Solve(&in)
	k.Idle = in.Idle
	factors, top := k.Coef[:k.M], 0 // the row that weighs most
	for i, own := range k.Own {
		if math.Abs(own) > math.Abs(k.Own[top]) {
			top = i
		}
	}
	if k.Own[top] == 0 || k.Weights[top] == 0 {
		clear(factors)
		k.Coef[k.M] = 0
		return
	}
	exp := fixedScale(r.greatest(&in))
	for i, own := range k.Own {
		factors[i] = math.Ldexp(own, exp)
	}
	k.Coef[k.M] = k.Weights[top] / factors[top]
}

// fixedScale returns the largest s for which 2ˢ times a sum of the given magnitude fits into 64 bits.
func fixedScale(greatest float64) int {
	_, exp := math.Frexp(float64(greatest * Traveled)) // also leaves room for what is rounded up
	return 63 - exp
}

// greatest returns an upper bound on the magnitude of any element of the weighted sum Σ ownᵢ·inᵢ.
func (r *fixed[T]) greatest(k *Step) float64 {
	sum := 0.0
	if r.spec.Shortens {
		for i := range k.M {
			sum += r.spec.mass(&k.Rows[i])
		}
		return float64(sum * min(k.Reach, math.MaxFloat32))
	}
	for _, own := range k.Own {
		sum += math.Abs(own)
	}
	if sum <= r.room {
		sum = r.room
	}
	return float64(sum * r.bound)
}

// Factor returns the multiplier that the fixed-point rule r applies to the elements of the contribution m before it
// rounds and adds them. r must be able to compute it without the other contributions ([Spec.Early]).
func Factor(r Solver, m Meta) (float64, error) {
	var k Step
	k.Begin(r.Spec(), 0, 1, []Meta{m}, nil)
	if err := Solve(r, &k); err != nil || k.Idle {
		return 0, err
	}
	return k.Coef[0], nil
}

// Resolution returns the step to whose multiples r rounds the elements of the contribution m. It returns 0 unless r adds
// in fixed point at a scale that its bound and its room set. If the weight of m depends on other contributions, the
// result is that for a mean.
func Resolution(r Rule[float32], m Meta) float64 {
	f, ok := r.(*fixed[float32])
	if !ok || f.spec.Shortens {
		return 0
	}
	factor := math.Ldexp(f.spec.mass(&m), fixedScale(float64(f.room*f.bound)))
	if f.spec.Early() {
		factor, _ = Factor(f, m) // It is 0 after an error.
	}
	if factor == 0 {
		return 0
	}
	return 1 / math.Abs(factor)
}

// fixedLen is how many parameters are added at a time: few enough that their sums stay in
// the nearest cache.
const fixedLen = 1024

// Combine implements [Rule]. A row that is nil adds nothing.
func (r *fixed[T]) Combine(k *Step, s *Span[T]) {
	var sums [fixedLen]int64
	for lo := 0; lo < len(s.Out); lo += fixedLen {
		out := s.Out[lo:min(lo+fixedLen, len(s.Out))]
		sum := sums[:len(out)]
		clear(sum)
		if s.Added != nil {
			copy(sum, s.Added[lo:])
		}
		vec.AddRounded(sum, s.Rows[:k.M], lo, k.Coef[:k.M])
		vec.FromFixed(out, sum, k.Coef[k.M])
		if r.unbounded && slices.ContainsFunc(s.Rows[:k.M], func(x []T) bool { return x != nil && vec.MaxAbs(x[lo:lo+len(out)]) > float64(r.bound*Traveled) }) {
			r.combineLarge(k, s, lo, lo+len(out))
		}
	}
}

// combineLarge computes again the elements from lo to hi−1 whose sums may have overflowed.
func (r *fixed[T]) combineLarge(k *Step, s *Span[T], lo, hi int) {
	for j := lo; j < hi; j++ {
		largest := 0.0
		for i, x := range s.Rows[:k.M] {
			if x != nil && k.Coef[i] != 0 {
				largest = max(largest, math.Abs(float64(x[j])))
			}
		}
		if !(largest > float64(r.bound*Traveled)) {
			continue
		}
		_, shift := math.Frexp(largest / r.bound)
		var sum int64
		for i, x := range s.Rows[:k.M] {
			if x != nil {
				sum += int64(math.RoundToEven(float64(float64(x[j]) * math.Ldexp(k.Coef[i], -shift))))
			}
		}
		s.Out[j] = T(float64(sum) * math.Ldexp(k.Coef[k.M], shift))
	}
}
