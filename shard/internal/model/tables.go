package model

import (
	"fmt"
	"math"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/vec"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/optim"
)

// Tables holds one shard's part of the job's embedding tables: for each chunk, one bucket of each table. A bucket has
// the version of its chunk.
type Tables struct {
	m       *Model
	tables  []table.Table
	buckets [][]*table.Bucket // by chunk and table
	scalars []optim.Step      // by table, for the update and the rate below
	update  uint64
	rate    float64

	// Scratch space of Update.
	scratch    table.Scratch
	sum        rowSum
	ids, spare []int64
}

// NewTables returns empty tables for the chunks of m.
func NewTables(m *Model, tables []table.Table) *Tables {
	t := &Tables{m: m, tables: tables, buckets: make([][]*table.Bucket, m.cfg.Chunks.Len()), scalars: make([]optim.Step, len(tables))}
	arena := table.NewArena(m.cfg.AllocState)
	for ci := range t.buckets {
		for i := range tables {
			t.buckets[ci] = append(t.buckets[ci], arena.NewBucket(&tables[i], m.cfg.Seed, m.cfg.Versions))
		}
	}
	return t
}

// Reset removes all rows and returns to version 0.
func (t *Tables) Reset() {
	for _, of := range t.buckets {
		for _, b := range of {
			b.Reset()
		}
	}
}

// Buckets returns the buckets of chunk ci, by table. The caller must only read them.
func (t *Tables) Buckets(ci int) []*table.Bucket { return t.buckets[ci] }

// Bytes returns the memory that the rows of chunk ci count against the job's limit.
func (t *Tables) Bytes(ci int) (n int64) {
	for _, b := range t.buckets[ci] {
		n += b.Bytes()
	}
	return n
}

// Update applies step sc to the buckets of chunk ci, and advances their version. pushed holds the valid parts that each
// of sc.Agg.Rows has pushed; Update consumes it. The error names the first row that became non-finite.
func (t *Tables) Update(ci int, sc *Step, pushed [][]wire.TableRows) error {
	if n := sc.K.T - t.m.cfg.Before; n != t.update || sc.K.LR != t.rate { // rows have no state from before the job
		t.update, t.rate = n, sc.K.LR
		for i := range t.tables {
			t.tables[i].Prepare(&t.scalars[i], n, sc.K.LR)
		}
	}
	for i, b := range t.buckets[ci] {
		s := &t.sum
		s.dim, s.parts, s.weights = t.tables[i].Dim, s.parts[:0], s.weights[:0]
		for row, parts := range pushed {
			if len(parts) > 0 && parts[0].Table == i && !sc.Agg.Idle {
				s.parts, s.weights, pushed[row] = append(s.parts, parts[0]), append(s.weights, sc.Agg.Weights[row]), parts[1:]
			}
		}
		s.ids = t.union(s.parts)
		if bad := b.Update(s.ids, &t.scalars[i], s.next, &t.scratch); bad >= 0 {
			return fmt.Errorf("step %d made the row of id %d in table %q non-finite", sc.T, s.ids[bad], t.tables[i].Name)
		}
	}
	return nil
}

// union returns the distinct ids of all parts in ascending order. The result is valid until the next call.
func (t *Tables) union(parts []wire.TableRows) []int64 {
	if len(parts) == 1 {
		return parts[0].IDs
	}
	t.ids = t.ids[:0]
	for i := range parts {
		a, b, merged := t.ids, parts[i].IDs, t.spare[:0]
		for len(a) > 0 && len(b) > 0 {
			id := min(a[0], b[0])
			if merged = append(merged, id); a[0] == id {
				a = a[1:]
			}
			if b[0] == id {
				b = b[1:]
			}
		}
		t.ids, t.spare = append(append(merged, a...), b...), t.ids
	}
	return t.ids
}

// rowSum aggregates the ranks' gradients for one bucket, span by span. Its result has the bits of [vec.Combine] on each
// row, over the ranks that name the row.
type rowSum struct {
	dim     int
	ids     []int64          // all rows of the step
	parts   []wire.TableRows // in rank order: what is left of each rank's gradients
	weights []float64        // of the parts
	scaled  []float32
}

// negativeZeros is the start of a span's sum. Adding x to −0 gives x with the sign of its zero, which 0 would not.
var negativeZeros = slices.Repeat([]float32{float32(math.Copysign(0, -1))}, optim.SpanLen)

// next implements [table.Gradient].
func (s *rowSum) next(g []float32, lo, hi int) {
	if len(s.parts) == 1 {
		s.scale(g, 0)
		return
	}
	copy(g, negativeZeros)
	for i := range s.parts {
		ids := s.parts[i].IDs
		n, found := slices.BinarySearch(ids, s.ids[hi-1])
		if found {
			n++
		}
		s.scaled = slices.Grow(s.scaled[:0], n*s.dim)[:n*s.dim]
		s.scale(s.scaled, i)
		at := lo
		for j, id := range ids[:n] {
			for s.ids[at] != id {
				at++
			}
			sum := g[(at-lo)*s.dim:][:s.dim]
			vec.Add(sum, sum, s.scaled[j*s.dim:][:s.dim])
		}
	}
}

// scale fills dst with the next rows of part i, multiplied by its weight, and removes them from the part.
func (s *rowSum) scale(dst []float32, i int) {
	p := &s.parts[i]
	vec.Combine(dst, [][]float32{p.Values[:len(dst)]}, s.weights[i:i+1])
	p.IDs, p.Values = p.IDs[len(dst)/s.dim:], p.Values[len(dst):]
}

// AppendChunk appends copies of the newest version of chunk ci's buckets to parts, as checkpoint sections. They include
// the undo records of the earlier versions that the job needs in order to resume.
func (t *Tables) AppendChunk(parts []snapshot.Section, ci int) []snapshot.Section {
	return t.AppendAhead(parts, ci, 0)
}

// AppendAhead is like [Tables.AppendChunk] for a chunk that is the given number of versions ahead of its checkpoint.
func (t *Tables) AppendAhead(parts []snapshot.Section, ci, ahead int) []snapshot.Section {
	for _, b := range t.buckets[ci] {
		parts = b.AppendSections(parts, t.m.chunk(ci), t.m.cfg.Older+ahead)
	}
	return parts
}

// SaveBytes returns about the size of the sections that [Tables.AppendChunk] would append.
func (t *Tables) SaveBytes(ci int) (n int64) {
	for _, b := range t.buckets[ci] {
		n += b.SaveBytes(t.m.cfg.Older)
	}
	return n
}

// TablesRestorer loads tables from the sections of a checkpoint, one at a time and in any order.
type TablesRestorer struct {
	t       *Tables
	buckets [][]*table.Restorer // by chunk and table
}

// NewRestorer empties the tables and begins to load them from a checkpoint at version v.
func (t *Tables) NewRestorer(v uint64) *TablesRestorer {
	r := &TablesRestorer{t, make([][]*table.Restorer, len(t.buckets))}
	for ci, of := range t.buckets {
		for _, b := range of {
			r.buckets[ci] = append(r.buckets[ci], b.NewRestorer(v))
		}
	}
	return r
}

// Add loads section p if it belongs to one of the shard's buckets. It reports whether p is a section of any table.
func (r *TablesRestorer) Add(p snapshot.Section) bool {
	at, ok := table.PlaceOf(p.Name)
	ci, own := r.t.m.ChunkOf(p)
	if i := table.Find(r.t.tables, at.Table); ok && own && i >= 0 {
		r.buckets[ci][i].Add(p)
	}
	return ok
}

// Expect makes the buckets of chunk ci load version v instead of the checkpoint's. It discards their sections so far.
func (r *TablesRestorer) Expect(ci int, v uint64) {
	for i, b := range r.t.buckets[ci] {
		r.buckets[ci][i] = b.NewRestorer(v)
	}
}

// Finish completes the tables, or returns an error if a bucket is incomplete.
func (r *TablesRestorer) Finish() error {
	for ci, of := range r.buckets {
		for _, b := range of {
			if err := b.Finish(); err != nil {
				return fmt.Errorf("chunk %d: %w", r.t.m.first+ci, err)
			}
		}
	}
	return nil
}
