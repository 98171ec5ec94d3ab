package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/klauspost/compress/huff0"

	"tributary/internal/base/vec"
)

// DeltaCodec encodes and applies lossless differences between two versions of a chunk in bfloat16. A delta is two streams
// of varints: the gaps between the changed elements, and the zigzag differences of their bit patterns. The zero value is
// ready to use. It holds scratch memory, and must be used by only one goroutine.
type DeltaCodec struct {
	gaps, diffs []byte
	huffman     huff0.Scratch
	old, now    [2048]uint16 // They stay in the first-level cache.
}

// deltaBlock is the number of a stream's bytes that share a Huffman table.
const deltaBlock = 1 << 16

var errDelta = fmt.Errorf("%w: malformed delta", ErrBadEncoding)

// Append rounds old and now, which have one length, to bfloat16 and appends the delta between them to dst. It also
// returns the [Checksum] of now in bfloat16.
func (c *DeltaCodec) Append(dst []byte, old, now []float32) (_ []byte, sum uint32) {
	gaps, diffs, next := c.gaps[:0], c.diffs[:0], 0
	for at := 0; at < len(now); at += len(c.now) {
		n := min(len(c.now), len(now)-at)
		vec.EncodeHalf(c.old[:n], old[at:at+n])
		vec.EncodeHalf(c.now[:n], now[at:at+n])
		copy(c.old[n:], c.now[n:]) // The rest of the last span has no changes.
		a, b := BytesHalf(c.old[:]), BytesHalf(c.now[:])
		sum, _ = vec.Screen(sum, b[:2*n], false)
		for lo := 0; lo < n; lo += 64 {
			for mask := changed((*[128]byte)(a[2*lo:]), (*[128]byte)(b[2*lo:])); mask != 0; mask &= mask - 1 {
				i := lo + bits.TrailingZeros64(mask)
				gaps, next = binary.AppendUvarint(gaps, uint64(at+i-next)), at+i+1
				diffs = binary.AppendVarint(diffs, int64(int16(c.now[i]-c.old[i])))
			}
		}
	}
	c.gaps, c.diffs = gaps, diffs
	return c.appendStream(c.appendStream(dst, gaps), diffs), sum
}

// changed returns a bit for each of the 64 16-bit values that differs between a and b. It has no branch that depends on
// the values, because such a branch would be mispredicted at every change.
func changed(a, b *[128]byte) (mask uint64) {
	const low, gather = 0x7fff7fff7fff7fff, 1<<45 | 1<<30 | 1<<15 | 1
	for i := 0; i <= 120; i += 8 {
		x := le.Uint64(a[i:]) ^ le.Uint64(b[i:])
		mask = mask>>4 | (((x&low+low)|x)&^low*gather)&(0xf<<60)
	}
	return mask
}

// appendStream appends the length of x and then its blocks, each after its own stored length. A block is stored as it is,
// as its one repeated byte, or Huffman-coded, which the stored length tells apart.
func (c *DeltaCodec) appendStream(dst, x []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(x)))
	for ; len(x) > 0; x = x[min(deltaBlock, len(x)):] {
		block := x[:min(deltaBlock, len(x))]
		c.huffman.Reuse = huff0.ReusePolicyNone
		if coded, _, err := huff0.Compress1X(block, &c.huffman); err == huff0.ErrUseRLE {
			block = block[:1]
		} else if err == nil && len(coded) < len(block) {
			block = coded
		}
		dst = append(binary.AppendUvarint(dst, uint64(len(block))), block...)
	}
	return dst
}

// readStream decodes a stream of at most limit bytes from p into the memory of x, and returns it with the rest of p.
func (c *DeltaCodec) readStream(x, p []byte, limit int) (stream, rest []byte, err error) {
	total, k := binary.Uvarint(p)
	if k <= 0 || total > uint64(limit) {
		return nil, nil, errDelta
	}
	for x, p = x[:0], p[k:]; len(x) < int(total); {
		want := min(deltaBlock, int(total)-len(x))
		stored, k := binary.Uvarint(p)
		if k <= 0 || stored > uint64(len(p)-k) {
			return nil, nil, errDelta
		}
		block := p[k : k+int(stored)]
		if p = p[k+len(block):]; len(block) == 1 {
			block = bytes.Repeat(block, want)
		} else if len(block) != want {
			table, coded, err := huff0.ReadTable(block, &c.huffman)
			if err == nil {
				block, err = table.Decoder().Decompress1X(make([]byte, 0, want), coded)
			}
			if err != nil || len(block) != want {
				return nil, nil, errDelta
			}
		}
		x = append(x, block...)
	}
	return x, p, nil
}

// Apply applies all the deltas in payload to the bfloat16 values x, in order. It is safe on untrusted bytes. After an
// error, x may have changed in part.
func (c *DeltaCodec) Apply(x []uint16, payload []byte) (err error) {
	for len(payload) > 0 {
		if c.gaps, payload, err = c.readStream(c.gaps, payload, len(x)); err != nil {
			return err
		}
		if c.diffs, payload, err = c.readStream(c.diffs, payload, 3*len(x)); err != nil {
			return err
		}
		for gaps, diffs, rest := c.gaps, c.diffs, x; len(gaps)+len(diffs) > 0; {
			gap, k := binary.Uvarint(gaps)
			diff, l := binary.Varint(diffs)
			if k <= 0 || l <= 0 || gap >= uint64(len(rest)) {
				return errDelta
			}
			rest[gap] += uint16(diff)
			gaps, diffs, rest = gaps[k:], diffs[l:], rest[gap+1:]
		}
	}
	return nil
}
