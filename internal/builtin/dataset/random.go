package dataset

import "tributary/internal/base/rng"

// Random is a stream of counter-based random numbers. Every draw is a pure function of the stream and an index, so
// data that is generated from it does not depend on the order of calls. Its methods are With and WithString, which
// derive sub-streams, and Uint64, Float64, IntN, Normal and Perm, which draw.
type Random = rng.Key

// NewRandom returns the stream of a seed for one purpose, such as "labels".
func NewRandom(seed uint64, purpose string) Random { return rng.New(seed, purpose) }
