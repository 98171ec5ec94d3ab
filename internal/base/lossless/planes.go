package lossless

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/klauspost/compress/huff0"

	"tributary/internal/base/vec"
)

// These are the forms of a plane. The numbers are a part of the format.
const (
	dense    = iota // a stream of all bytes
	sparse          // a stream with a bit for each byte, and a stream of the bytes that are not zero
	levelled        // a stream with a level for each run, and a stream of the bytes without their levels
)

// planeKind is what the bytes of a plane mean.
type planeKind int

const (
	noise planeKind = iota
	differences
	exponents
)

// planeCoder stores each plane in the form that suits it.
type planeCoder struct {
	bitmap   [blockValues / 8]byte
	nonzero  [blockValues]byte
	levels   [blockValues / run]byte
	levelled []byte // a plane in that form
	huffman  huff0.Scratch
}

// appendPlane appends the form of a plane and its streams, which are at most four bytes longer than the plane. For
// noise, it tries Huffman's code only if a sample has many zeros.
func (c *planeCoder) appendPlane(dst, plane []byte, kind planeKind) []byte {
	zeros, sampled := 0, 0
	for i := 0; i < len(plane); i += 61 {
		zeros, sampled = zeros+int((uint(plane[i])-1)>>(bits.UintSize-1)), sampled+1
	}
	// Huffman's code takes at least one bit for each byte, which matters only above this share of zeros.
	if 3*zeros >= 2*sampled {
		bitmap := c.bitmap[:len(plane)/8]
		if n := vec.MarkNonzero(bitmap, plane); len(bitmap)+n+2 <= len(plane) { // The sample can be wrong.
			n = 0
			eachBit(bitmap, func(i int) { c.nonzero[n], n = plane[i], n+1 })
			return c.appendStream(c.appendStream(append(dst, sparse), bitmap, true), c.nonzero[:n], true)
		}
	}
	hasZeros, skewed := 32*zeros > sampled, kind != noise && len(plane) > 0 && isSkewed(plane)
	if levels := c.levels[:len(plane)/run]; kind == exponents && skewed && !hasZeros && findLevels(levels, plane) {
		rest := c.nonzero[:copy(c.nonzero[:], plane)]
		addLevels(rest, levels, 255)
		c.levelled = c.appendStream(c.appendStream(append(c.levelled[:0], levelled), levels, true), rest, true)
		if len(c.levelled) <= len(plane) {
			return append(dst, c.levelled...)
		}
	}
	return c.appendStream(append(dst, dense), plane, hasZeros || skewed)
}

// isSkewed reports whether a sample of the plane has clearly fewer distinct bytes than random ones have, which is 162.
func isSkewed(plane []byte) bool {
	var seen [4]uint64
	for i := range 256 {
		b := plane[i*len(plane)/256]
		seen[b>>6] |= 1 << (b & 63)
	}
	return bits.OnesCount64(seen[0])+bits.OnesCount64(seen[1])+bits.OnesCount64(seen[2])+bits.OnesCount64(seen[3]) < 140
}

// wordAt returns 64 bits of a bitmap, with zeros after its end. Its capacity is a multiple of 8.
func wordAt(bitmap []byte, at int) uint64 {
	return le.Uint64(bitmap[at:at+8]) & (1<<(8*(len(bitmap)-at)) - 1)
}

// eachBit calls f with the index of each set bit.
func eachBit(bitmap []byte, f func(int)) {
	for at := 0; at < len(bitmap); at += 8 {
		for m := wordAt(bitmap, at); m != 0; m &= m - 1 {
			f(8*at + bits.TrailingZeros64(m))
		}
	}
}

// readPlane fills plane from the start of code, and returns the rest.
func (c *planeCoder) readPlane(plane, code []byte) (rest []byte, ok bool) {
	if len(code) == 0 || code[0] > levelled {
		return nil, false
	}
	if code[0] == dense {
		return c.readStream(plane, code[1:])
	}
	if levels := c.levels[:len(plane)/run]; code[0] == levelled {
		if code, ok = c.readStream(levels, code[1:]); ok {
			code, ok = c.readStream(plane, code)
			addLevels(plane, levels, 1)
		}
		return code, ok
	}
	bitmap, n := c.bitmap[:len(plane)/8], 0
	if code, ok = c.readStream(bitmap, code[1:]); !ok {
		return nil, false
	}
	for at := 0; at < len(bitmap); at += 8 {
		n += bits.OnesCount64(wordAt(bitmap, at))
	}
	if code, ok = c.readStream(c.nonzero[:n], code); !ok {
		return nil, false
	}
	clear(plane)
	n = 0
	eachBit(bitmap, func(i int) { plane[i], n = c.nonzero[n], n+1 })
	return code, true
}

// appendStream appends a length, and x as it is, as its one repeated byte, or in Huffman's code. The length tells them apart.
func (c *planeCoder) appendStream(dst, x []byte, tryHuffman bool) []byte {
	if tryHuffman && len(x) >= 64 {
		c.huffman.Reuse = huff0.ReusePolicyNone
		if coded, _, err := huff0.Compress4X(x, &c.huffman); errors.Is(err, huff0.ErrUseRLE) {
			x = x[:1]
		} else if err == nil && len(coded) < len(x) {
			x = coded
		}
	}
	return append(binary.AppendUvarint(dst, uint64(len(x))), x...)
}

// readStream fills x from the start of code, and returns the rest.
func (c *planeCoder) readStream(x, code []byte) (rest []byte, ok bool) {
	n, k := binary.Uvarint(code)
	if k <= 0 || n > uint64(min(len(code)-k, len(x))) {
		return nil, false
	}
	switch stored := code[k : k+int(n)]; {
	case len(stored) == len(x):
		copy(x, stored)
	case len(stored) == 1:
		for done := copy(x, stored); done < len(x); {
			done += copy(x[done:], x[:done])
		}
	default:
		table, coded, err := huff0.ReadTable(stored, &c.huffman)
		if err == nil {
			stored, err = table.Decoder().Decompress4X(x[:0:len(x)], coded)
		}
		if err != nil || len(stored) != len(x) {
			return nil, false
		}
	}
	return code[k+int(n):], true
}
