package shard

import (
	"slices"

	"tributary/aggregate"
	"tributary/comm/wire"
	"tributary/layout"
	"tributary/optim"
	"tributary/protocol"
)

// pieceLen is how many values of a list travel in one message: 1 MiB of them.
const pieceLen = 1 << 17

// list are the values that the blocks of one shard contribute to the reductions
// of one stage, as far as its holder counts them: of a reduction over the model
// all, of others those of the tensors of which the holder has a part.
type list struct {
	stage
	of   ranks // whose contributions it sums
	x    []float64
	got  []bool // by piece; nil: all are here
	left int    // pieces that are not
	next int    // first piece that was not asked for, nor sent unasked
}

// ranks names a set of ranks: how many there are, and a checksum of which.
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

// counted are the parts of shard from's whole list that shard to counts, and how
// many values they have.
func counted(l *layout.Layout, shards []layout.Range, pass *optim.Pass, from, to int) (parts []layout.Range, n int) {
	at := 0
	protocol.EachBlock(l, shards[from], func(b layout.Block, t *layout.Tensor) {
		has := holds(l, shards[to], t)
		for i := range pass.Reduce {
			r := &pass.Reduce[i]
			lo := at
			at += r.PartialLen(t, b)
			if lo == at || !has && r.Over != optim.Model {
				continue
			}
			n += at - lo
			if k := len(parts); k > 0 && parts[k-1].Hi == lo {
				parts[k-1].Hi = at
				continue
			}
			parts = append(parts, layout.Range{Lo: lo, Hi: at})
		}
	})
	return parts, n
}

// holds reports whether some of a tensor's parameters are in the given chunks.
func holds(l *layout.Layout, chunks layout.Range, t *layout.Tensor) bool {
	return t.Offset < l.Chunk(chunks.Hi-1).Hi && t.Offset+t.Len > l.Chunk(chunks.Lo).Lo
}

// pieces is in how many messages n values travel: one says that there are none.
func (c *Config) pieces(n int) int { return max(1, (n+c.piece()-1)/c.piece()) }

func (c *Config) piece() int {
	if c.Piece > 0 {
		return c.Piece
	}
	return pieceLen
}

// ahead is how many pieces of a list are sent before the receiver asks for more:
// all shards together may have 64 MiB on their way to one, as workers do.
func (c *Config) ahead() int { return max(1, min(8, 64/max(1, c.Shards-1))) }

// take copies the piece that begins with value lo. It reports whether it was new.
func (l *list) take(cfg *Config, lo uint64, count int, tail []byte) bool {
	size := cfg.piece()
	if lo > uint64(len(l.x)) || int(lo)%size != 0 || count != min(size, len(l.x)-int(lo)) {
		return false
	}
	i := int(lo) / size
	if i >= len(l.got) || l.got[i] {
		return false
	}
	switch x := l.x[lo : int(lo)+count]; len(tail) {
	case 8 * count:
		wire.CopyFloat64s(x, tail)
	case 4 * count:
		narrow := make([]float32, count)
		wire.CopyFloat32s(narrow, tail)
		for i, v := range narrow {
			x[i] = float64(v)
		}
	default:
		return false
	}
	l.got[i] = true
	l.left--
	return true
}

// cut copies those values of x, of which only parts count, that make up the piece
// which begins with value lo.
func cut(x []float64, parts []layout.Range, lo, n int) []float64 {
	piece := make([]float64, 0, n)
	for _, r := range parts {
		if lo >= r.Len() {
			lo -= r.Len()
			continue
		}
		piece = append(piece, x[r.Lo+lo:min(r.Hi, r.Lo+lo+n-len(piece))]...)
		if lo = 0; len(piece) == n {
			break
		}
	}
	return piece
}

// packed is a piece as it travels: in half the bytes if float32 holds all of it,
// as it does what rules gather.
func packed(x []float64) []byte {
	if slices.ContainsFunc(x, func(v float64) bool { return float64(float32(v)) != v }) {
		return wire.Bytes64(x)
	}
	narrow := make([]float32, len(x))
	for i, v := range x {
		narrow[i] = float32(v)
	}
	return wire.Bytes32(narrow)
}
