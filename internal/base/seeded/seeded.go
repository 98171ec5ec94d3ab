// Package seeded holds long random vectors that follow from a key: a process with the key adds
// any part of one of them to numbers of its own, with the same bits everywhere.
package seeded

import (
	"encoding/binary"
	"math"

	"tributary/internal/base/rng"
	"tributary/internal/base/vec"
)

// Kind says what the elements of a vector are.
type Kind uint8

// The kinds. Numbers are frozen: they travel.
const (
	Signs   Kind = iota // −1 or 1, with even odds
	Normals             // from the standard normal distribution, see [rng.Key.Normal]
	NumKinds
)

// Kinds are the names of the kinds.
var Kinds = [NumKinds]string{Signs: "signs", Normals: "normal"}

// Vectors are as many as one likes, each as long as one likes.
type Vectors struct {
	Key  rng.Key
	Kind Kind
}

// lanes is how many signs are drawn at a time.
const lanes = 1 << 10

// Add adds w times the elements of vector i from number at on to dst:
//
//	dst[j] ← dst[j] + w·z[at+j]
//
// Each product and sum is rounded by itself, so that it does not matter how a vector is cut.
func (v Vectors) Add(dst []float32, at, i int, w float32) {
	k := v.Key.With(uint64(i))
	if v.Kind == Normals {
		for j := range dst {
			dst[j] += float32(w * float32(k.Normal(uint64(at+j))))
		}
		return
	}
	for len(dst) > 0 && at%64 != 0 {
		dst[0] += sign(w, k.Uint64(uint64(at/64))>>(at%64))
		dst, at = dst[1:], at+1
	}
	var bits [lanes / 8]byte
	var z [lanes]float32
	for len(dst) > 0 {
		n := min(len(dst), lanes)
		for j := 0; j < n; j += 64 {
			binary.LittleEndian.PutUint64(bits[j/8:], k.Uint64(uint64((at+j)/64)))
		}
		vec.FromSigns(z[:n], bits[:(n+7)/8], w)
		vec.Add(dst[:n], dst[:n], z[:n])
		dst, at = dst[n:], at+n
	}
}

// sign is −w if the lowest bit is set, else w.
func sign(w float32, bits uint64) float32 {
	return math.Float32frombits(math.Float32bits(w) ^ uint32(bits&1)<<31)
}

// Sum is the weighted sum of the first vectors, one for each weight.
type Sum struct {
	Vectors
	Weights []float32
}

// Combine overwrites dst with the elements from number at on of Σ w[i]·z[i], added in the order
// of the vectors.
func (v Vectors) Combine(dst []float32, at int, w []float32) {
	clear(dst)
	for i, x := range w {
		if x != 0 {
			v.Add(dst, at, i, x)
		}
	}
}

// reach is the greatest magnitude of an element.
var reach = [NumKinds]float64{Signs: 1, Normals: 6}

// Finite reports whether all elements of such a sum are finite, and those of its parts.
func (v Vectors) Finite(w []float32) bool {
	most := 0.0
	for _, x := range w {
		most += math.Abs(float64(x))
	}
	return most*reach[v.Kind] < math.MaxFloat32/2 // sums of many parts are rounded up a little
}
