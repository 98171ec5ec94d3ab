package wire

import (
	"errors"
	"fmt"
	"math"

	"tributary/internal/rng"
	"tributary/internal/seeded"
)

// seeds is [Seeds]: the numbers are a sum of random vectors, of which only the weights travel.
// Their reader draws the vectors (Malladi et al., "Fine-Tuning Language Models with Just
// Forward Passes", NeurIPS 2023, section 2.1, arXiv:2305.17333, has the idea for one seed and
// weight a step). A tail is the vectors' key, the place of the chunk's first number in the
// model, their kind, all in 8 bytes each, then the weights.
type seeds struct{}

const (
	seedsHead = 24
	// MaxSeeds is how many weights a tail may have: each costs a pass over the chunk.
	MaxSeeds = 1 << 12
)

func (seeds) bytes(_ int, how *How) int { return seedsHead + 4*len(how.Sum.Weights) }

// encode takes how.Sum for the numbers, which x need not have.
func (seeds) encode(dst []byte, _ []float32, how *How) []byte {
	dst = le.AppendUint64(dst, uint64(how.Sum.Key))
	dst = le.AppendUint64(dst, uint64(how.First))
	dst = le.AppendUint64(dst, uint64(how.Sum.Kind))
	for _, w := range how.Sum.Weights {
		dst = le.AppendUint32(dst, math.Float32bits(w))
	}
	return dst
}

func (c seeds) check(tail []byte, n int) (int, error) {
	k := (len(tail) - seedsHead) / 4
	switch {
	case len(tail) < seedsHead || len(tail)%4 != 0 || k > MaxSeeds:
		return -1, fmt.Errorf("weights of random vectors in %d bytes: want up to %d behind the first %d", len(tail), MaxSeeds, seedsHead)
	case le.Uint64(tail[8:]) > math.MaxInt64-uint64(n):
		return -1, errors.New("no model is so long")
	case le.Uint64(tail[16:]) >= uint64(seeded.NumKinds):
		return -1, errors.New("random vectors of an unknown kind")
	}
	var room [MaxSeeds]float32
	if !c.vectors(tail).Finite(c.weights(&room, tail)) {
		return 0, nil
	}
	return -1, nil
}

func (seeds) vectors(tail []byte) seeded.Vectors {
	return seeded.Vectors{Key: rng.Key(le.Uint64(tail)), Kind: seeded.Kind(le.Uint64(tail[16:]))}
}

func (seeds) weights(room *[MaxSeeds]float32, tail []byte) []float32 {
	w := room[:(len(tail)-seedsHead)/4]
	CopyFloat32s(w, tail[seedsHead:])
	return w
}

func (c seeds) decode(dst []float32, tail []byte, _, lo int) {
	var room [MaxSeeds]float32
	c.vectors(tail).Combine(dst, int(le.Uint64(tail[8:]))+lo, c.weights(&room, tail))
}
