package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"tributary/internal/base/role"
	"tributary/internal/base/shm"
	"tributary/internal/core/table"
	"tributary/job"
	"tributary/layout"
	"tributary/optim"
)

// rowUpdater applies one step's gradients to embedding rows. A table's rows are hashed into buckets, and ids[i] holds
// the sorted ids to update in bucket i. grads holds the rows' gradients in the same order.
type rowUpdater func(ids [][]int64, grads []float32)

// againstMap compares the speed of embedding updates in a server's storage (table.Bucket) and in a Go map, on one
// thread. Both use the same update rule, and must produce equal rows. The buckets do more work than the map: they also
// keep each row's previous version and check for NaN and Inf.
func (c *benchTablesCmd) againstMap(context.Context) ([]benchmark, error) {
	s := job.Default()
	s.Embeddings = map[string]job.Embedding{tableName: {Dim: tableDim}}
	tables, err := s.NewTables()
	if err != nil {
		return nil, err
	}
	t, rows := &tables[0], c.rows(1e6)
	var k optim.Step
	t.Prepare(&k, 1, t.JobLR)
	arena := table.NewArena(func(n int) []float32 { x, _ := shm.Private(n); return x }) // allocated as on a server, and never freed
	buckets, plain := make([]*table.Bucket, table.MinChunks), map[int64][]float32{}
	for i := range buckets {
		buckets[i] = arena.NewBucket(t, s.Seed, 2)
	}
	ours, baseline := bucketUpdater(buckets, &k), mapUpdater(plain, t, s.Seed, &k)

	draws, grads := rand.New(rand.NewPCG(1, 2)), make([]float32, tableBatch*tableDim)
	for i := range grads {
		grads[i] = draws.Float32() - 0.5
	}
	batches := make([][][]int64, 128)
	for i := range batches {
		batches[i] = bucketedIDs(func(int) int { return draws.IntN(rows) })
	}
	for first := 0; first < rows; first += tableBatch {
		ids := bucketedIDs(func(i int) int { return min(first+i, rows-1) })
		ours(ids, grads)
		baseline(ids, grads)
	}
	ours(batches[0], grads)
	baseline(batches[0], grads)
	got := make([]float32, tableDim)
	for id, want := range plain {
		b := buckets[table.BucketOf(id, len(buckets))]
		if b.Read(b.Version(), []int64{id}, got, true, nil); !slices.Equal(got, want[:tableDim]) {
			return nil, fmt.Errorf("the row of id %d differs between the table and the map", id)
		}
	}

	speed := func(update rowUpdater) func() (float64, error) {
		return func() (float64, error) {
			updated, begin := 0, time.Now()
			for i := 0; i == 0 || time.Since(begin) < c.duration(); i++ {
				batch := batches[i%len(batches)]
				update(batch, grads)
				for _, ids := range batch {
					updated += len(ids)
				}
			}
			return float64(updated) / 1e6 / time.Since(begin).Seconds(), nil
		}
	}
	return c.interleave(fmt.Sprintf("updates of %d rows on one thread, against a Go map", rows), "M rows/s", speed(ours), speed(baseline))
}

// bucketedIDs builds a batch of tableBatch lookups, of which lookup i reads row number row(i). It returns the batch's
// distinct ids, grouped by bucket and sorted within each bucket.
func bucketedIDs(row func(i int) int) [][]int64 {
	ids := make([][]int64, table.MinChunks)
	for i := range tableBatch {
		id := idOfRow(row(i))
		bucket := table.BucketOf(id, len(ids))
		ids[bucket] = append(ids[bucket], id)
	}
	for i := range ids {
		slices.Sort(ids[i])
		ids[i] = slices.Compact(ids[i])
	}
	return ids
}

func bucketUpdater(buckets []*table.Bucket, k *optim.Step) rowUpdater {
	var scratch table.Scratch
	return func(ids [][]int64, grads []float32) {
		for i, b := range buckets {
			b.Update(ids[i], k, func(g []float32, _, _ int) { grads = grads[copy(g, grads):] }, &scratch)
		}
	}
}

// mapUpdater updates each row in place. A row is one slice with its weights and its Adagrad state.
func mapUpdater(rows map[int64][]float32, t *table.Table, seed uint64, k *optim.Step) rowUpdater {
	span := optim.Span[float32]{Tensor: &optim.TensorState{Info: &layout.Tensor{}}, Slots: make([][]float32, 1)}
	span.G[role.Grad] = make([]float32, tableDim)
	return func(ids [][]int64, grads []float32) {
		for _, bucket := range ids {
			for _, id := range bucket {
				row, exists := rows[id]
				if !exists {
					row = make([]float32, 2*tableDim)
					t.InitRow(seed, id, row[:tableDim])
					rows[id] = row
				}
				grads = grads[copy(span.G[role.Grad], grads):]
				span.W, span.Out, span.Slots[0] = row[:tableDim], row[:tableDim], row[tableDim:]
				t.Rule.Apply(0, k, &span)
			}
		}
	}
}
