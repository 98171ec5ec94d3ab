package vec

import "math"

// Sums in fixed point are the same in whatever order their terms come: whole numbers of
// 64 bits, in place of floating point.

// rounders are what the assembly needs for k contributions: two numbers whose last bits
// count ones and 2³², so that what is added to them is rounded to that; and what takes the
// first one's own bits off again, of which whole numbers consist here, k times.
func rounders(k int) *[3]float64 {
	const ones = 3 << 51
	return &[3]float64{ones, ones << 32, math.Float64frombits(-uint64(k) * math.Float64bits(ones))}
}

// AddRounded adds to every element j of sum the products in[i][at+j]·c[i], each rounded to a
// whole number, of two as near to the even one. Contributions that are nil add nothing. For
// products beyond ±2⁶³ the result has no meaning.
func AddRounded[T Float](sum []int64, in [][]T, at int, c []float64) {
	same(len(in), len(c))
	done := 0
	if rows, ok := any(in).([][]float32); ok {
		done = addRounded(sum, rows, at, c)
	}
	for i, x := range in {
		if x == nil {
			continue
		}
		x = x[at : at+len(sum)]
		for j := done; j < len(sum); j++ {
			sum[j] += int64(math.RoundToEven(float64(float64(x[j]) * c[i])))
		}
	}
}

// addRounded is AddRounded for as many elements as the assembly can take, and returns how
// many those are.
func addRounded(sum []int64, in [][]float32, at int, c []float64) (done int) {
	var rows [group]*float32
	var factors [group]float64
	for i := 0; i < len(in) && len(sum) > 0; {
		k := 0
		for ; i < len(in) && k < group; i++ {
			if in[i] != nil {
				rows[k], factors[k] = &in[i][at : at+len(sum)][0], c[i]
				k++
			}
		}
		if k > 0 {
			done = addRounded32(sum, &rows, &factors, k, rounders(k))
		}
	}
	return done
}

// FromFixed is dst = sum·c, with the product in float64.
func FromFixed[T Float](dst []T, sum []int64, c float64) {
	same(len(dst), len(sum))
	i := 0
	if short[T]() {
		i = fromFixed32(f32(dst), sum, cutters(c))
	}
	for ; i < len(dst); i++ {
		dst[i] = T(float64(sum[i]) * c)
	}
}

// cutters are what the assembly makes float64 of whole numbers with, beside the factor c: the
// lower 32 bits x of one are those of 2⁵² + x, and the upper ones, with their sign turned, those
// of 2⁸⁴ + 2⁶³ + x·2³².
func cutters(c float64) *[5]float64 {
	return &[5]float64{c, math.Float64frombits(math.MaxUint32), 1 << 52, 1<<84 + 1<<63, 1<<84 + 1<<63 + 1<<52}
}
