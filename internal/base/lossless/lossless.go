// Package lossless shortens tensors without changing a bit. It codes floating-point values alone, which saves a part of
// each exponent, or as differences from a base that the decoder holds too. Any bytes can be coded; only the saving
// depends on what they mean.
//
// A code is a sequence of independent blocks, which all free cores work on. docs/internals/protocol.md has the format.
package lossless

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// These constants are a part of the format.
const (
	blockValues = 32 << 10
	blockHeader = 8 // the length of the rest of the block, and the checksum of its values
	group       = 8 // Values are transformed in groups. The bytes after the last group are stored as they are.
)

// blockSlack bounds by how much a block is longer than its values: its header, and a form and a length for each plane.
const blockSlack = blockHeader + 4*4

// ErrDamaged means that a code is malformed, or does not give the values that were coded.
var ErrDamaged = errors.New("a coded tensor is damaged")

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Width is the size of a value in bytes.
type Width int

// The widths of values.
const (
	Half   Width = 2 // bfloat16 and float16
	Single Width = 4 // float32
)

func (w Width) blocks(n int) int { return (n + blockValues*int(w) - 1) / (blockValues * int(w)) }

// block returns the values of block i of x, or nil if x is nil.
func (w Width) block(x []byte, i int) []byte {
	if x == nil {
		return nil
	}
	size := blockValues * int(w)
	return x[i*size : min((i+1)*size, len(x))]
}

// MaxLen returns the greatest length of the code of n bytes.
func MaxLen(n int, w Width) int { return n + w.blocks(n)*blockSlack }

// Append appends the code of x to dst, and also returns the time that all cores have spent. base is nil or as long as x.
// If x changes meanwhile, the code is still valid, and gives a mixture of the old and new values.
func Append(dst, x, base []byte, w Width) ([]byte, time.Duration) {
	dst = slices.Grow(dst, MaxLen(len(x), w))
	room, stride := dst[len(dst):len(dst)+MaxLen(len(x), w)], blockValues*int(w)+blockSlack
	blocks := make([][]byte, w.blocks(len(x)))
	spent := onFreeCores(len(blocks), func(c *coder, i int) {
		blocks[i] = c.appendBlock(room[i*stride:i*stride], w.block(x, i), w.block(base, i), w)
	})
	for _, b := range blocks { // This closes the gaps.
		dst = append(dst, b...)
	}
	return dst, spent
}

// Decode fills x from code, which may be untrusted. base is that of Append, and may be x itself. After an error, the
// contents of x are undefined.
func Decode(x, base, code []byte, w Width) error {
	blocks := make([][]byte, w.blocks(len(x)))
	for i := range blocks {
		if len(code) < blockHeader || uint64(le.Uint32(code)) > uint64(len(code)-blockHeader) {
			return ErrDamaged
		}
		n := blockHeader + int(le.Uint32(code))
		blocks[i], code = code[:n], code[n:]
	}
	if len(code) > 0 || base != nil && len(base) != len(x) {
		return ErrDamaged
	}
	var damaged atomic.Bool
	onFreeCores(len(blocks), func(c *coder, i int) {
		if !c.readBlock(w.block(x, i), w.block(base, i), blocks[i], w) {
			damaged.Store(true)
		}
	})
	if damaged.Load() {
		return ErrDamaged
	}
	return nil
}

// coder holds the scratch memory for one block.
type coder struct {
	words  [4 * blockValues]byte
	halves [2][2 * blockValues]byte
	planes [4][blockValues]byte
	planeCoder
}

var coders = sync.Pool{New: func() any { return new(coder) }}

func (c *coder) appendBlock(dst, x, base []byte, w Width) []byte {
	own := c.words[:copy(c.words[:], x)] // The checksum and the code must see the same values.
	start, n := len(dst), len(x)/int(w)/group*group
	dst = le.AppendUint32(le.AppendUint32(dst, 0), crc32.Checksum(own, castagnoli))
	words := own[:n*int(w)]
	if base == nil {
		rotate(words, w)
	} else {
		subtract(words, base, w)
	}
	c.split(words, w)
	for p := range w {
		dst = c.appendPlane(dst, c.planes[p][:n], base != nil || p == w-1)
	}
	dst = append(dst, own[len(words):]...)
	le.PutUint32(dst[start:], uint32(len(dst)-start-blockHeader))
	return dst
}

// readBlock fills x from one block, and reports whether that was sound.
func (c *coder) readBlock(x, base, block []byte, w Width) (ok bool) {
	code, n := block[blockHeader:], len(x)/int(w)/group*group
	for p := range w {
		if code, ok = c.readPlane(c.planes[p][:n], code); !ok {
			return false
		}
	}
	words := c.words[:n*int(w)]
	if len(code) != len(x)-len(words) {
		return false
	}
	c.join(words, w)
	if base == nil {
		unrotate(x, words, w)
	} else {
		add(x, words, base, w)
	}
	copy(x[len(words):], code)
	return crc32.Checksum(x, castagnoli) == le.Uint32(block[4:])
}
