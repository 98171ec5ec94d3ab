package wire

import (
	"errors"
	"fmt"
	"math"

	"tributary/internal/base/rng"
	"tributary/internal/base/seeded"
)

// seeds is the codec for [Seeds]. The values are a weighted sum of random vectors, and only the weights are sent; the
// receiver regenerates the vectors (Malladi et al., "Fine-Tuning Language Models with Just Forward Passes", NeurIPS
// 2023, section 2.1, arXiv:2305.17333, has the idea for one seed and weight per step). The payload is the vectors' key,
// the index of the chunk's first value in the model and the vectors' kind, 8 bytes each, then the weights.
type seeds struct{}

const (
	seedsHead = 24
	// MaxSeeds is the maximum number of weights in a payload. Each costs a pass over the chunk.
	MaxSeeds = 1 << 12
)

func (seeds) bytes(_ int, how *How) int { return seedsHead + 4*len(how.Sum.Weights) }

// encode appends the key and weights in how.Sum to dst. It ignores the dense values.
func (seeds) encode(dst []byte, _ []float32, how *How) []byte {
	dst = le.AppendUint64(dst, uint64(how.Sum.Key))
	dst = le.AppendUint64(dst, uint64(how.First))
	dst = le.AppendUint64(dst, uint64(how.Sum.Kind))
	for _, w := range how.Sum.Weights {
		dst = le.AppendUint32(dst, math.Float32bits(w))
	}
	return dst
}

func (c seeds) check(payload []byte, n int) (int, error) {
	k := (len(payload) - seedsHead) / 4
	switch {
	case len(payload) < seedsHead || len(payload)%4 != 0 || k > MaxSeeds:
		return -1, fmt.Errorf("weights of random vectors in %d bytes: want up to %d behind the first %d", len(payload), MaxSeeds, seedsHead)
	case le.Uint64(payload[8:]) > math.MaxInt64-uint64(n):
		return -1, errors.New("no model is so long")
	case le.Uint64(payload[16:]) >= uint64(seeded.NumKinds):
		return -1, errors.New("random vectors of an unknown kind")
	}
	var room [MaxSeeds]float32
	if !c.vectors(payload).Finite(c.weights(&room, payload)) {
		return 0, nil
	}
	return -1, nil
}

func (seeds) vectors(payload []byte) seeded.Vectors {
	return seeded.Vectors{Key: rng.Key(le.Uint64(payload)), Kind: seeded.Kind(le.Uint64(payload[16:]))}
}

func (seeds) weights(room *[MaxSeeds]float32, payload []byte) []float32 {
	w := room[:(len(payload)-seedsHead)/4]
	CopyFloat32s(w, payload[seedsHead:])
	return w
}

func (c seeds) decode(dst []float32, payload []byte, _, lo int) {
	var room [MaxSeeds]float32
	c.vectors(payload).Combine(dst, int(le.Uint64(payload[8:]))+lo, c.weights(&room, payload))
}
