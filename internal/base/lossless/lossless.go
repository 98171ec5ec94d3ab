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

	"tributary/internal/base/vec"
)

// These constants are a part of the format.
const (
	blockValues = 32 << 10
	blockHeader = 8 // the length of the rest of the block, and the checksum of its values
	orderBytes  = 3 // the limit of [vec.PartitionHalves], and the number of groups in the first part
	group       = 8 // Values are transformed in groups. The bytes after the last group are stored as they are.
)

// blockSlack bounds by how much a block is longer than its values: its header, the order of its words, and a form and a
// length for each plane.
const blockSlack = blockHeader + orderBytes + 4*4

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
		vec.RotateWords(words, words, int(w), 1) // The highest byte becomes the exponent.
	} else {
		vec.DifferWords(words, words, base, int(w))
	}
	sorted, cut := words, 0
	if base != nil && w == Half && n > 0 {
		limit := smallBelow(base)
		sorted = c.halves[0][:len(words)]
		cut = vec.PartitionHalves(sorted, words, base, limit) / group * group
		dst = le.AppendUint16(append(dst, limit), uint16(cut/group))
	}
	c.split(sorted, w)
	for p := range w {
		kind := noise
		if base != nil {
			kind = differences
		} else if p == w-1 {
			kind = exponents
		}
		if cut > 0 {
			dst = c.appendPlane(dst, c.planes[p][:cut], kind)
		}
		dst = c.appendPlane(dst, c.planes[p][cut:n], kind)
	}
	dst = append(dst, own[len(words):]...)
	le.PutUint32(dst[start:], uint32(len(dst)-start-blockHeader))
	return dst
}

// readBlock fills x from one block, and reports whether that was sound.
func (c *coder) readBlock(x, base, block []byte, w Width) (ok bool) {
	code, n := block[blockHeader:], len(x)/int(w)/group*group
	isSorted, limit, cut := base != nil && w == Half && n > 0, byte(0), 0
	if isSorted {
		if len(code) < orderBytes || int(le.Uint16(code[1:])) > n/group {
			return false
		}
		limit, cut, code = code[0], int(le.Uint16(code[1:]))*group, code[orderBytes:]
	}
	for p := range w {
		if cut > 0 {
			if code, ok = c.readPlane(c.planes[p][:cut], code); !ok {
				return false
			}
		}
		if code, ok = c.readPlane(c.planes[p][cut:n], code); !ok {
			return false
		}
	}
	words := c.words[:n*int(w)]
	if len(code) != len(x)-len(words) {
		return false
	}
	if isSorted {
		c.join(c.halves[0][:len(words)], w)
		vec.UnpartitionHalves(words, c.halves[0][:len(words)], base, limit)
	} else {
		c.join(words, w)
	}
	if base == nil {
		vec.RotateWords(x, words, int(w), 8*int(w)-1)
	} else {
		vec.UndifferWords(x, words, base, int(w))
	}
	copy(x[len(words):], code)
	return crc32.Checksum(x, castagnoli) == le.Uint32(block[4:])
}
