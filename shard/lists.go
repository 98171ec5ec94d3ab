package shard

import (
	"encoding/binary"
	"math"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/core/aggregate"
	"tributary/layout"
)

// pieceLen is the default number of partial sums per message, which makes 1 MiB.
const pieceLen = 1 << 17

// list holds the partial sums, block by block, that one shard contributes to one stage of a reduction across shards. A
// received list has only the values that the receiver needs; see [routing.parts].
type list struct {
	stage
	of   ranks // the ranks whose contributions were summed
	x    []float64
	got  []bool // by piece: whether it has arrived; nil for a complete local list
	left int    // number of missing pieces
	next int    // first piece that is neither requested nor sent automatically
	// lacksTotals means that the list is the solver's own, and cannot be sent before the totals are appended.
	lacksTotals bool
}

// ranks is a fingerprint of a set of ranks: their number and a hash.
type ranks struct {
	n      int
	digest uint64
}

func ranksOf(k *aggregate.Step) ranks {
	h := uint64(14695981039346656037) // FNV-1a
	for i := range k.Rows {
		h = (h ^ uint64(k.Rows[i].Rank)) * 1099511628211
	}
	return ranks{len(k.Rows), h}
}

// pieces returns the number of messages needed to send n partial sums. An empty list takes one message.
func (c *Config) pieces(n int) int { return max(1, (n+c.piece()-1)/c.piece()) }

func (c *Config) piece() int {
	if c.Piece > 0 {
		return c.Piece
	}
	return pieceLen
}

// ahead returns the number of pieces of a list that a shard sends before the receiver asks for more. It limits the data
// in flight from all shards to one receiver to 64 MiB, as for workers.
func (c *Config) ahead() int { return max(1, min(8, 64/max(1, c.Shards-1))) }

// take copies a received piece of count values into the list at offset lo. It reports whether the piece was valid and
// new.
func (l *list) take(cfg *Config, lo uint64, count int, payload []byte) bool {
	size := cfg.piece()
	if lo > uint64(len(l.x)) || int(lo)%size != 0 || count != min(size, len(l.x)-int(lo)) {
		return false
	}
	i := int(lo) / size
	if i >= len(l.got) || l.got[i] {
		return false
	}
	switch x := l.x[lo : int(lo)+count]; len(payload) {
	case 8 * count:
		wire.CopyFloat64s(x, payload)
	case 4 * count:
		for i := range x {
			x[i] = float64(math.Float32frombits(binary.LittleEndian.Uint32(payload[4*i:])))
		}
	default:
		return false
	}
	l.got[i] = true
	l.left--
	return true
}

// pieceOf returns n values, starting at offset lo, from the concatenation of the given parts of x. It copies them only
// if they lie in several parts.
func pieceOf(x []float64, parts []layout.Range, lo, n int) (piece []float64) {
	for _, r := range parts {
		if lo >= r.Len() {
			lo -= r.Len()
			continue
		}
		if piece == nil && lo+n <= r.Len() {
			return x[r.Lo+lo:][:n]
		}
		piece = append(piece, x[r.Lo+lo:min(r.Hi, r.Lo+lo+n-len(piece))]...)
		if lo = 0; len(piece) == n {
			break
		}
	}
	return piece
}

// packed encodes x as a message payload. It uses float32 if that is lossless, as it is for values that rules gather,
// and float64 otherwise.
func packed(x []float64) []byte {
	narrow := make([]float32, len(x))
	for i, v := range x {
		if narrow[i] = float32(v); float64(narrow[i]) != v {
			return wire.Bytes64(slices.Clone(x))
		}
	}
	return wire.Bytes32(narrow)
}
