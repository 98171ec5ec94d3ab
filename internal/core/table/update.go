package table

import (
	"math"
	"slices"

	"tributary/internal/base/role"
	"tributary/internal/base/vec"
	"tributary/optim"
)

// Scratch is the working memory of [Bucket.Update]. Its zero value is ready. Buckets that are updated one after another
// should share one, so that it stays in the processor's cache.
type Scratch struct {
	positions []position
	values    []float32 // the gradient, the weights and each slot of one span
	span      optim.Span[float32]
}

// Gradient writes the aggregated gradients of the rows ids[lo:hi] of an update to g, one row after another.
type Gradient func(g []float32, lo, hi int)

// Update produces the next version. It applies the table's rule, with the scalars k from [Table.Prepare], to the rows of
// ids, which must ascend strictly. An id without a row gets its initial row first. The rows are gathered into spans,
// and gradient is called once for each span, in order. Every step of the job needs an Update, also one without ids; the
// other arguments may then be nil.
//
// Update returns the index of the first id whose weights or optimizer state are no longer finite, or −1.
func (b *Bucket) Update(ids []int64, k *optim.Step, gradient Gradient, s *Scratch) (nonFinite int) {
	u, dim := b.nextUndo(ids), b.table.Dim
	nonFinite = -1
	for lo, hi := 0, 0; lo < len(ids); lo = hi {
		hi = min(lo+optim.SpanLen/dim, len(ids))
		s.prepare(b, hi-lo)
		b.findAll(ids[lo:hi], s.positions, b.rows.width)
		if u != nil {
			b.remember(u, lo, s.positions)
		}
		b.gather(ids[lo:hi], s)
		gradient(s.span.G[role.Grad], lo, hi)
		b.table.Rule.Apply(0, k, &s.span)
		if i := s.firstNonFinite(dim); i >= 0 && nonFinite < 0 {
			nonFinite = lo + i
		}
		b.scatter(ids[lo:hi], s)
	}
	b.version++
	b.expire()
	return nonFinite
}

// prepare divides the scratch memory for a span of the given number of b's rows.
func (s *Scratch) prepare(b *Bucket, rows int) {
	n := rows * b.table.Dim
	s.positions, s.values = sized(s.positions, rows), sized(s.values, n+rows*b.rows.width)
	sp := &s.span
	sp.Tensor, sp.G[role.Grad], sp.W, sp.Out, sp.Slots = &b.tensor, s.values[:n], s.values[n:2*n], s.values[n:2*n], sp.Slots[:0]
	for at := 2 * n; at < len(s.values); at += n {
		sp.Slots = append(sp.Slots, s.values[at:at+n])
	}
}

// sized returns a slice of length n with any content, in the memory of s if that is enough.
func sized[T any](s []T, n int) []T { return slices.Grow(s[:0], n)[:n] }

// firstNonFinite returns the first row of the span with a NaN or an infinity in its weights or slots, or −1.
func (s *Scratch) firstNonFinite(dim int) int {
	n := len(s.span.W)
	values := s.values[n:]
	if vec.MaxAbs(values) <= math.MaxFloat32 {
		return -1
	}
	first := n
	for i, x := range values {
		if !(math.Abs(float64(x)) <= math.MaxFloat32) {
			first = min(first, i%n)
		}
	}
	return first / dim
}

// nextUndo adds the undo record of an update of ids, in place of the oldest one if there are enough. It returns nil if
// the bucket keeps none.
func (b *Bucket) nextUndo(ids []int64) *undo {
	if b.keep == 0 {
		return nil
	}
	var u undo
	if len(b.undos) == b.keep {
		u = b.undos[0]
		b.undos = slices.Delete(b.undos, 0, 1)
	}
	u.ids, u.last, u.weights = append(u.ids[:0], ids...), sized(u.last, len(ids)), sized(u.weights, len(ids)*b.table.Dim)
	b.undos = append(b.undos, u)
	return &b.undos[len(b.undos)-1]
}

// remember copies the rows at positions to the undo record, from its entry first on. It copies expired rows too,
// because an older version may still have them.
func (b *Bucket) remember(u *undo, first int, positions []position) {
	dim := b.table.Dim
	for i, at := range positions {
		j := first + i
		if u.last[j] = 0; at != none {
			u.last[j] = b.rows.last(at)
			copy(u.weights[j*dim:(j+1)*dim], b.rows.values(at))
		}
	}
}

// gather copies the weights and the optimizer state of ids to the span, or their initial values if they have no row.
func (b *Bucket) gather(ids []int64, s *Scratch) {
	dim, sp := b.table.Dim, &s.span
	for i, at := range s.positions {
		lo, hi := i*dim, (i+1)*dim
		if at != none && !b.table.expired(b.rows.last(at), b.version) {
			row := b.rows.values(at)
			copy(sp.W[lo:hi], row)
			for j, slot := range sp.Slots {
				copy(slot[lo:hi], row[(j+1)*dim:])
			}
			continue
		}
		b.table.initRow(b.key, ids[i], sp.W[lo:hi])
		for j, slot := range sp.Slots {
			start := float32(b.table.Rule.Spec().Slots[j].Init)
			for e := lo; e < hi; e++ {
				slot[e] = start
			}
		}
	}
}

// scatter stores the updated span in the rows of ids, and creates the missing rows that the table admits.
func (b *Bucket) scatter(ids []int64, s *Scratch) {
	dim, sp := b.table.Dim, &s.span
	for i, at := range s.positions {
		if t := b.table; t.Admit != nil && (at == none || t.expired(b.rows.last(at), b.version)) && !t.admits(b.key, ids[i], b.version) {
			continue
		}
		if at == none {
			at = b.add(ids[i])
		} else if b.rows.expires {
			b.delist(at)
		}
		if b.rows.setPushed(at, b.version+1); b.rows.expires {
			b.enlist(at, b.version+1)
		}
		lo, hi, row := i*dim, (i+1)*dim, b.rows.values(at)
		copy(row, sp.Out[lo:hi])
		for j, slot := range sp.Slots {
			copy(row[(j+1)*dim:], slot[lo:hi])
		}
	}
}
