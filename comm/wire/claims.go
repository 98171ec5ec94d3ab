package wire

import (
	"hash/crc32"

	"tributary/internal/base/vec"
)

// Sum is the 64-bit checksum of a chunk's values: their CRC-32C in the upper half, and their CRC-32 in the lower half.
// Zero stands for no checksum.
type Sum uint64

// SumOf returns the checksum of float32 values, which is never 0, and reports whether all of them are finite.
func SumOf(values []byte) (sum Sum, finite bool) {
	upper, finite := vec.Screen(0, values, false)
	return max(1, Sum(upper)<<32|Sum(crc32.ChecksumIEEE(values))), finite
}

// CRC returns the [Checksum] of the same values.
func (s Sum) CRC() uint32 { return uint32(s >> 32) }

// Put writes s to the header of a Matched.
func (s Sum) Put(h *Header) { h.Digest = uint64(s) }

// MatchedSumOf returns the checksum in a Matched.
func MatchedSumOf(h *Header) Sum { return Sum(h.Digest) }

// Claim says which new parameters a worker has computed for a chunk, in the second phase of the rule external.
type Claim struct {
	Sum  Sum  // 0 if the push has no claim
	Near bool // The worker is on the shard's machine.
}

// Put writes c to the header of a Push.
func (c Claim) Put(h *Header) {
	h.Digest = uint64(c.Sum)
	h.Hi = uint64(bit(c.Near))
}

// ClaimOf returns the claim in a Push.
func ClaimOf(h *Header) Claim { return Claim{Sum(h.Digest), h.Hi == 1} }

// Copies says whether a worker on the shard's machine may have computed the same body as the offered one.
type Copies struct{ Likely bool }

// Put writes c to the header of an OfferState.
func (c Copies) Put(h *Header) { h.Hi = uint64(bit(c.Likely)) }

// CopiesOf returns what an OfferState says about copies.
func CopiesOf(h *Header) Copies { return Copies{h.Hi == 1} }
