package layout

import (
	"math"

	"tributary/internal/base/rng"
)

// InitParams fills dst with the initial parameters of the global range r.
// Every value is a function of (seed, tensor name, element) alone, so it does
// not depend on how the model is sharded. dst has length r.Len().
func (l *Layout) InitParams(seed uint64, r Range, dst []float32) {
	key := rng.New(seed, "init")
	for i := r.Lo; i < r.Hi; {
		t := l.Find(i)
		hi := min(r.Hi, t.Offset+t.Len)
		t.Init.Fill(key.WithString(t.Name), uint64(i-t.Offset), dst[i-r.Lo:hi-r.Lo])
		i = hi
	}
}

// Fill fills dst with the initial values of a tensor's elements from index at on. key is the tensor's random stream.
func (in Init) Fill(key rng.Key, at uint64, dst []float32) {
	for j := range dst {
		switch n := at + uint64(j); in.Kind {
		case Constant:
			dst[j] = float32(in.Scale)
		case Uniform:
			dst[j] = float32(float64(2*key.Float64(n)-1) * in.Scale)
		case Normal:
			dst[j] = float32(key.Normal(n) * in.Scale)
		default:
			dst[j] = 0
		}
	}
}

// InitNoise fills dst with the initial values of the named optimizer state slot: normal noise with standard deviation
// sigma. dst holds the elements of tensor t that start at index at.
func InitNoise(seed uint64, t *Tensor, slot string, at int, sigma float64, dst []float32) {
	k := rng.New(seed, "slot").WithString(slot).WithString(t.Name)
	for j := range dst {
		dst[j] = float32(k.Normal(uint64(at+j)) * math.Abs(sigma))
	}
}
