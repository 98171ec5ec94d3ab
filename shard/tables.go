package shard

import (
	"fmt"
	"slices"

	"tributary/comm/wire"
	"tributary/internal/base/role"
	"tributary/internal/core/protocol"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/shard/internal/model"
)

// In a job with embedding tables, every chunk owns a bucket of each table. A rank pushes a bucket's gradients with its
// chunk, as role.Embeddings, so they are staged, acknowledged, retried and applied as the chunk is.

// tables updates the shard's embedding tables and keeps them within their memory limit. It is nil in other jobs, and
// its methods then do nothing.
type tables struct {
	*core
	*model.Tables
	in *staging
	// fullAt is the lowest version at which a chunk has had more rows than its share of the limit, or protocol.Latest.
	fullAt uint64
	sorted sortedIDs // see lookup.go

	// Scratch space.
	pushed [][]wire.TableRows
	parts  []wire.TableRows
	noDims []int // a zero for each table, because requests have only ids
	found  []bool
}

func (s *Shard) newTables() *tables {
	if len(s.cfg.Tables()) == 0 {
		return nil
	}
	return &tables{core: s.core, Tables: model.NewTables(s.model, s.cfg.Tables()), in: s.in, noDims: make([]int, len(s.cfg.Tables()))}
}

// reset discards the rows of the previous timeline.
func (t *tables) reset() {
	if t != nil {
		t.Reset()
		t.fullAt, t.sorted = protocol.Latest, sortedIDs{}
	}
}

// checkRows is [staging.check] for a push in the role of embeddings.
func (g *staging) checkRows(m *wire.Message) (wire.Code, string) {
	switch {
	case m.Encoding != wire.Tables:
		return wire.ErrBadEncoding, fmt.Sprintf("embedding rows cannot travel in %v", m.Encoding)
	case len(m.Tail) > g.cfg.RowLimit.Bytes():
		return wire.ErrTooLarge, g.cfg.TooManyRows(int(m.Chunk), len(m.Tail))
	case !m.Sound():
		return wire.ErrBadCRC, ""
	}
	parts, err := wire.DecodeTableRows(g.rows[:0], m.Tail, g.dims)
	if err != nil {
		return wire.ErrBadShape, fmt.Sprintf("embedding rows of chunk %d: %v", m.Chunk, err)
	}
	g.rows = parts
	for i := range parts {
		name := g.cfg.Tables()[parts[i].Table].Name
		if i > 0 && parts[i].Table <= parts[i-1].Table {
			return wire.ErrBadShape, fmt.Sprintf("table %q is repeated or out of order: push the tables in the order of their names", name)
		}
		if text := misplacedID(parts[i].IDs, int(m.Chunk), g.cfg.Layout.Chunks()); text != "" {
			return wire.ErrBadShape, fmt.Sprintf("table %q: %s", name, text)
		}
		if text := protocol.NonFiniteRow(g.cfg.Tables(), &parts[i]); text != "" {
			return wire.ErrNotFinite, text
		}
	}
	return wire.OK, ""
}

// misplacedID describes the first id that does not ascend or does not belong to the chunk. It returns "" if all do.
func misplacedID(ids []int64, chunk, chunks int) string {
	for i, id := range ids {
		switch bucket := table.BucketOf(id, chunks); {
		case i > 0 && id == ids[i-1]:
			return fmt.Sprintf("id %d is repeated: push the sum of its gradients", id)
		case i > 0 && id < ids[i-1]:
			return fmt.Sprintf("id %d follows id %d: push the ids in ascending order", id, ids[i-1])
		case bucket != chunk:
			return fmt.Sprintf("id %d came with chunk %d: push it with chunk %d", id, chunk, bucket)
		}
	}
	return ""
}

// updateTables applies step sc to the buckets of the chunks lo to hi−1. If a row becomes non-finite, it halts the shard
// and returns false.
func (s *Shard) updateTables(sc *model.Step, lo, hi int) bool {
	var err error
	if s.timed(func() { err = s.tables.update(sc, lo, hi) }); err != nil {
		s.stop(err.Error())
	}
	return err == nil
}

func (t *tables) update(sc *model.Step, lo, hi int) error {
	for ci := lo; ci < hi; ci++ {
		t.pushed, t.parts = t.pushed[:0], t.parts[:0]
		for i := range sc.Agg.Rows {
			first := len(t.parts)
			if m := t.in.rowsOf(ci, sc.T, sc.Agg.Rows[i].Rank); m != nil {
				t.parts, _ = wire.DecodeTableRows(t.parts, m.Tail, t.in.dims) // checkRows has accepted it
			}
			t.pushed = append(t.pushed, t.parts[first:])
		}
		if err := t.Update(ci, sc, t.pushed); err != nil {
			return err
		}
		t.checkMemory(ci)
	}
	return nil
}

// rowsOf returns the message with the embedding rows that rank has pushed for step t of chunk ci, or nil.
func (g *staging) rowsOf(ci int, t uint64, rank int) *wire.Message {
	if ro := g.Index(role.Embeddings); ro >= 0 {
		if e := g.at(ci, t, rank, ro); e.step == t {
			return e.msg
		}
	}
	return nil
}

// checkMemory notes whether chunk ci has more rows than its share of the memory limit allows.
func (t *tables) checkMemory(ci int) {
	if t != nil && t.Bytes(ci) > t.cfg.BucketMemory() {
		t.fullAt = min(t.fullAt, t.Buckets(ci)[0].Version())
	}
}

// haltAt returns the step at which the job must halt because this shard's tables are full, and whether it must. Workers
// never get version fullAt, so they can compute exactly the steps before that one. An asynchronous job has no such step,
// and halts as soon as it can.
func (t *tables) haltAt() (step uint64, full bool) {
	if t == nil || t.fullAt == protocol.Latest {
		return 0, false
	}
	if !t.traits.Lockstep {
		step, _ = t.closer.Steps()
		return 0, step < t.cfg.Steps
	}
	step = t.fullAt + uint64(t.cfg.Staleness)
	return step, step < t.cfg.Steps
}

// withholds reports whether workers must not train on version v. A stop that is decided needs them to reach its step.
func (t *tables) withholds(v uint64) bool {
	_, full := t.haltAt()
	return full && v >= t.fullAt && !t.led.Stopped
}

// appendTo appends copies of the buckets of chunk ci to parts, as the sections of a checkpoint that the chunk is
// ahead of by the given number of versions.
func (t *tables) appendTo(parts []snapshot.Section, ci, ahead int) []snapshot.Section {
	if t == nil {
		return parts
	}
	return t.AppendAhead(parts, ci, ahead)
}

// saveBytes returns about the size of what appendTo would append.
func (t *tables) saveBytes(ci int) int64 {
	if t == nil {
		return 0
	}
	return t.SaveBytes(ci)
}

// newRestorer begins to load the checkpoint that the timeline starts from. It returns nil if there are no tables.
func (t *tables) newRestorer() *model.TablesRestorer {
	if t == nil {
		return nil
	}
	v := t.base.Step
	if !t.traits.Lockstep && v > 0 { // The number of updates is in the checkpoint's last section.
		v = table.AnyVersion
	}
	return t.NewRestorer(v)
}

// checkVersions returns an error if a restored bucket does not have the version of its chunk.
func (t *tables) checkVersions() error {
	for ci := 0; t != nil && ci < t.cfg.Chunks.Len(); ci++ {
		for _, b := range t.Buckets(ci) {
			if want := t.closer.Version(ci); b.Version() != want {
				return fmt.Errorf("the rows of chunk %d have version %d, want %d", t.cfg.Chunks.Lo+ci, b.Version(), want)
			}
		}
	}
	return nil
}

// sizes returns the size of the shard's part of each table.
func (t *tables) sizes() protocol.TableSizes {
	sizes := protocol.TableSizes{Rows: make([]int64, len(t.cfg.Tables()))}
	for ci := range t.cfg.Chunks.Len() {
		for i, b := range t.Buckets(ci) {
			sizes.Rows[i] += b.Rows()
		}
		sizes.FullestChunk = max(sizes.FullestChunk, t.Bytes(ci))
	}
	return sizes
}

// totalBytes returns the memory that all of the shard's rows count against the job's limit.
func (t *tables) totalBytes() (n int64) {
	for ci := range t.cfg.Chunks.Len() {
		n += t.Bytes(ci)
	}
	return n
}

// withSizes returns the payload of a report, followed by the sizes of the tables if the job has any.
func (t *tables) withSizes(payload []byte) []byte {
	if t == nil {
		return payload
	}
	sizes := t.sizes()
	return sizes.Append(slices.Clip(payload))
}

// TableStats describes a shard's part of one embedding table.
type TableStats struct {
	Name  string `json:"name"`
	Rows  int64  `json:"rows"`
	Bytes int64  `json:"bytes"` // what the rows count against embedding_memory
}

// addStats fills the fields of x that describe tables.
func (t *tables) addStats(x *Stats) {
	if t == nil {
		return
	}
	sizes := t.sizes()
	x.Tables, x.Fullest = nil, float64(sizes.FullestChunk)/float64(max(1, t.cfg.BucketMemory()))
	for i, rows := range sizes.Rows {
		x.Tables = append(x.Tables, TableStats{t.cfg.Tables()[i].Name, rows, rows * t.cfg.Tables()[i].RowBytes()})
	}
}
