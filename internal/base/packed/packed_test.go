package packed

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"tributary/layout"
)

// plainBFloat16 rounds x to 8 significant bits, with ties to even.
func plainBFloat16(x float32) float32 {
	fraction, exponent := math.Frexp(float64(x))
	return float32(math.Ldexp(math.RoundToEven(256*fraction), exponent-8))
}

// A vector that is written in pieces has the bytes that a script expects, and any range reads as the rounded values.
func TestVectorHasEachTensorInItsType(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var tensors []layout.Tensor
		var narrow []bool
		for i, n := range rapid.SliceOfN(rapid.IntRange(1, 70), 1, 6).Draw(t, "lengths") {
			tensors = append(tensors, layout.Tensor{Name: fmt.Sprint("t", i), Shape: []int{n}})
			narrow = append(narrow, slices.Repeat([]bool{rapid.Bool().Draw(t, "narrow")}, n)...)
		}
		l, err := layout.New(tensors, 0)
		if err != nil {
			t.Fatal(err)
		}
		f := NewFormat(l, func(r layout.Range) bool { return narrow[r.Lo] })
		var values, rounded []float32
		var want []byte
		for i := range l.P {
			values = append(values, float32(i-50)/7)
			if !narrow[i] {
				want = append(want, make([]byte, len(want)%4)...)
			}
			if at, isNarrow := f.Locate(i); at != len(want) || isNarrow != narrow[i] {
				t.Fatalf("parameter %d is at byte %d (narrow: %v), want %d", i, at, isNarrow, len(want))
			}
			if narrow[i] {
				rounded = append(rounded, plainBFloat16(values[i]))
				want = binary.NativeEndian.AppendUint16(want, uint16(math.Float32bits(rounded[i])>>16))
			} else {
				rounded = append(rounded, values[i])
				want = binary.NativeEndian.AppendUint32(want, math.Float32bits(rounded[i]))
			}
		}
		want = append(want, make([]byte, len(want)%4)...)

		x, lo := f.Over(make([]float32, f.Words(l.P))), rapid.IntRange(0, l.P-1).Draw(t, "lo")
		x.Write(lo, values[lo:])
		x.Write(0, values[:lo])
		if !slices.Equal(x.Bytes(), want) || x.Len() != l.P || x.Float32s() != nil {
			t.Fatalf("%d values have the bytes %x, want %x", x.Len(), x.Bytes(), want)
		}
		r := layout.Range{Lo: lo, Hi: rapid.IntRange(lo+1, l.P).Draw(t, "hi")}
		if got := x.Values(nil, r); !slices.Equal(got, rounded[r.Lo:r.Hi]) {
			t.Fatalf("got %v, want %v", got, rounded[r.Lo:r.Hi])
		}
		if place, _ := x.Place(r); (place == nil) != slices.Contains(narrow[r.Lo:r.Hi], !narrow[lo]) {
			t.Fatalf("the types %v have the place %x", narrow[r.Lo:r.Hi], place)
		}
	})
}
