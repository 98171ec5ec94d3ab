package faults

import (
	"tributary/checkpoint"
	"tributary/internal/rng"
	"tributary/layout"
	"tributary/ledger"
	"tributary/snapshot"
)

// given are first parameters that do not follow from the layout. Sums of them are exact,
// as asynchronous plans need it.
func given(seed uint64, r layout.Range) []float32 {
	k, x := rng.New(seed, "given"), make([]float32, r.Len())
	for i := range x {
		x[i] = float32(k.IntN(uint64(r.Lo+i), 17)-8) * 0x1p-6
	}
	return x
}

// putFirst puts the first checkpoint on the disks of the shards' owners, where it is before
// there is a job.
func (w *world) putFirst() {
	for k, owner := range w.owners {
		var parts []snapshot.Section
		for c := w.ranges[k].Lo; c < w.ranges[k].Hi; c++ {
			r := w.layout.Chunk(c)
			parts = append(parts, snapshot.Section{Name: "params", Range: r, F32: given(w.plan.Seed, r)})
		}
		w.node(owner).disk[ledger.Part{Cut: ledger.CheckpointID{}, Shard: k}] = checkpoint.Encode(parts)
	}
}
