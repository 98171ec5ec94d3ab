package table

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"tributary/optim"
)

// benchTable is a table in MinChunks buckets, with batches of its ids.
type benchTable struct {
	buckets []*Bucket
	batches [][][]int64 // by batch and bucket
	k       optim.Step
	scratch Scratch
}

const benchDim, benchBatch = 16, 1024 * 26

func newBenchTable(b *testing.B, rows int, expire uint64) *benchTable {
	x, t := &benchTable{}, newTable(b, "adagrad", benchDim, expire)
	t.Prepare(&x.k, 1, 0.1)
	for range MinChunks {
		x.buckets = append(x.buckets, NewBucket(t, 1, 2))
	}
	batch := func(row func(i int) int) [][]int64 {
		ids := make([][]int64, MinChunks)
		for i := range benchBatch {
			id := int64(mix(int64(row(i))))
			ids[BucketOf(id, MinChunks)] = append(ids[BucketOf(id, MinChunks)], id)
		}
		for i := range ids {
			slices.Sort(ids[i])
			ids[i] = slices.Compact(ids[i])
		}
		return ids
	}
	for first := 0; first < rows; first += benchBatch {
		x.update(batch(func(i int) int { return min(first+i, rows-1) }))
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 128 {
		x.batches = append(x.batches, batch(func(int) int { return r.IntN(rows) }))
	}
	return x
}

func (x *benchTable) update(batch [][]int64) (rows int) {
	for i, ids := range batch {
		x.buckets[i].Update(ids, &x.k, func(g []float32, _, _ int) { g[0] = 1 }, &x.scratch)
		rows += len(ids)
	}
	return rows
}

// BenchmarkBucket times the operations on rows. `tributary bench tables` compares updates with a Go map.
func BenchmarkBucket(b *testing.B) {
	for _, c := range []struct {
		rows   int
		expire uint64
	}{{1e5, 0}, {1e6, 0}, {1e6, 1 << 40}} {
		x, dst := newBenchTable(b, c.rows, c.expire), make([]float32, benchBatch*benchDim)
		run := func(name string, op func(batch [][]int64) (rows int)) {
			b.Run(fmt.Sprintf("rows=%d/expire=%v/%s", c.rows, c.expire > 0, name), func(b *testing.B) {
				rows := 0
				for i := 0; b.Loop(); i++ {
					rows += op(x.batches[i%len(x.batches)])
				}
				b.ReportMetric(float64(b.Elapsed())/float64(rows), "ns/row")
			})
		}
		run("update", x.update)
		run("read", func(batch [][]int64) (rows int) {
			for i, ids := range batch {
				x.buckets[i].Read(x.buckets[i].Version(), ids, dst, false, nil)
				rows += len(ids)
			}
			return rows
		})
		run("save", func([][]int64) int {
			x.buckets[0].AppendSections(nil, testChunk, 0)
			return int(x.buckets[0].Rows())
		})
		sections := x.buckets[0].AppendSections(nil, testChunk, 0)
		run("restore", func([][]int64) int {
			if err := restore(x.buckets[0], x.buckets[0].Version(), sections); err != nil {
				b.Fatal(err)
			}
			return int(x.buckets[0].Rows())
		})
	}
}
