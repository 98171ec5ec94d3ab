package privacy

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"math"
	mathrand "math/rand/v2"

	"tributary/internal/base/portable"
)

// Key is the secret from which samples and noise follow. A process that knows it can remove the noise, so it must never
// be stored or sent. The zero value means that there is no key.
type Key [32]byte

// NewKey returns a key from the operating system's random number generator.
func NewKey() (k Key) {
	rand.Read(k[:]) // It never returns an error.
	return k
}

// SimulationKey returns the key of a simulation with the given seed. The seed is no secret, so results are not private.
func SimulationKey(seed uint64) Key { return Key{}.with("simulation", seed) }

// ForTimeline returns the key for one timeline of a job, so that a round that is repeated after a rollback gets a new
// sample and new noise. The zero key stays zero.
func (k Key) ForTimeline(timeline uint64) Key {
	if k == (Key{}) {
		return k
	}
	return k.with("timeline", timeline)
}

// with derives an independent key for a purpose and a number.
func (k Key) with(purpose string, n uint64) Key {
	b := append(make([]byte, 0, 64), k[:]...)
	return sha256.Sum256(append(binary.LittleEndian.AppendUint64(b, n), purpose...))
}

// noiseBlock is the number of consecutive draws that come from one ChaCha8 stream.
const noiseBlock = 512

// Normal fills dst with the key's standard normal draws from position at on. A draw depends only on the key and its
// position.
//
// It uses Marsaglia's polar method on 53-bit uniform numbers. The generators of math/rand and of package rng are
// unsuitable: one has a resolution of 32 bits, and the tails of the other end at 6.
func (k Key) Normal(dst []float64, at int) {
	var stream mathrand.ChaCha8
	uniform := func() float64 { return float64(int64(stream.Uint64())>>11) * 0x1p-52 }
	for block := at / noiseBlock; block*noiseBlock < at+len(dst); block++ {
		stream.Seed(k.with("normal", uint64(block)))
		for i, end := block*noiseBlock-at, min((block+1)*noiseBlock-at, len(dst)); i < end; {
			u, v := uniform(), uniform()
			s := float64(u*u) + float64(v*v)
			if s >= 1 || s == 0 {
				continue
			}
			scale := math.Sqrt(-2 * portable.Log(s) / s)
			for _, x := range [2]float64{u, v} {
				if i >= 0 && i < end {
					dst[i] = x * scale
				}
				i++
			}
		}
	}
}
