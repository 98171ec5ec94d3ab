package faults

import (
	"slices"

	"tributary/checkpoint"
	"tributary/internal/base/rng"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/internal/core/table"
	"tributary/layout"
)

// given returns range r of the simulated user-supplied initial parameters (Plan.First), which differ from the seeded
// default. They are small multiples of 2⁻⁶, so sums never round and asynchronous updates commute exactly.
func given(seed uint64, r layout.Range) []float32 {
	k, x := rng.New(seed, "given"), make([]float32, r.Len())
	for i := range x {
		x[i] = float32(k.IntN(uint64(r.Lo+i), 17)-8) * 0x1p-6
	}
	return x
}

// initialRows returns the embedding rows that a chunk starts with. Their optimizer state is 0.25, unlike a new row's.
func (w *world) initialRows(chunk int) plainBucket {
	rows := plainBucket{}
	for index, t := range w.pipe.Tables() {
		for i := range w.plan.Tables.Initial {
			if id := w.plan.Tables.id(i); table.BucketOf(id, w.layout.Chunks()) == chunk {
				values := given(w.plan.Seed+uint64(id), layout.Range{Hi: int(t.StateBytes() / 4)})
				for j := t.Dim; j < len(values); j++ {
					values[j] = 0.25
				}
				rows[rowID{index, id}] = plainRow{values, 1}
			}
		}
	}
	return rows
}

// initialSections returns the initial rows of a chunk as sections of the first checkpoint.
func (w *world) initialSections(chunk int) (parts []snapshot.Section) {
	rows := w.initialRows(chunk)
	for index, t := range w.pipe.Tables() {
		var ids []int64
		for key := range rows {
			if key.table == index {
				ids = append(ids, key.id)
			}
		}
		slices.Sort(ids)
		_ = t.InitialSections(w.layout.Chunk(chunk), len(ids), func(i int, values []float32) (int64, error) { // Neither function fails.
			copy(values, rows[rowID{index, ids[i]}].values)
			return ids[i], nil
		}, func(s *snapshot.Section) error { parts = append(parts, *s); return nil })
	}
	return parts
}

// putFirst writes the initial checkpoint to the disks of the shards' owners, as a submission does before it creates the
// job.
func (w *world) putFirst() {
	for k, owner := range w.owners {
		var parts []snapshot.Section
		for c := w.ranges[k].Lo; c < w.ranges[k].Hi; c++ {
			r := w.layout.Chunk(c)
			parts = append(parts, snapshot.Section{Name: "params", Range: r, F32: given(w.plan.Seed, r)})
			parts = append(parts, w.initialSections(c)...)
		}
		w.node(owner).disk[ledger.Part{Cut: ledger.CheckpointID{}, Shard: k}] = checkpoint.Encode(parts)
	}
}
