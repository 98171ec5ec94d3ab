package client_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/client"
)

// tableOfSums returns the assignment of a table whose rows are the negative sums of their gradients.
func tableOfSums(name string, dim int) string {
	return fmt.Sprintf("embeddings.%s={dim: %d, rule: sgd, hyper: {lr: 1}, init: {kind: zeros}}", name, dim)
}

func TestReaderLooksUpRowsOfARunningJob(t *testing.T) {
	serveJob(t, plainSteps, []string{tableOfSums("user", 1)}, func(j servedJob) {
		w := j.join("a")
		grad := client.EmbeddingGrad{Table: "user", IDs: []int64{1, 2}, Grads: []float32{-1, -2}}
		j.push(w, j.pull(w), 1, grad)
		j.push(w, j.pull(w), 1, grad)
		j.check(w.Flush(j.ctx))
		lookups := []client.Lookup{{Table: "user", IDs: []int64{2, 9, 1, 2}}}
		j.check(j.reader.Lookup(j.ctx, j.pipe, lookups))
		j.wantText(lookups[0], "[4 0 2 4] [true false true true]")
		j.check(j.reader.LookupAt(j.ctx, j.pipe, 1, lookups))
		j.wantText(lookups[0].Rows, "[2 0 1 2]")
		j.wantError(j.reader.LookupAt(j.ctx, j.pipe, 0, lookups), wire.ErrGone)
		j.wantError(j.reader.ExportTable(j.ctx, j.pipe, "user", nil, nil), client.ErrRunning)
		j.wantText(j.reader.ExportTable(j.ctx, j.pipe, "item", nil, nil), "its tables are user")
	})
}

func TestExportedTablesMergeThePagesOfAllShards(t *testing.T) {
	const rows, dim = 160, 4096 // Each shard has more than one page.
	user := client.EmbeddingGrad{Table: "user"}
	var weights []float32
	for i := range rows {
		user.IDs = append(user.IDs, int64(i-20))
		user.Grads = append(user.Grads, slices.Repeat([]float32{float32(-i - 1)}, dim)...)
		weights = append(weights, slices.Repeat([]float32{float32(i + 1)}, dim)...)
	}
	serveJob(t, plainSteps, []string{"steps=1", tableOfSums("user", dim), tableOfSums("empty", 1)}, func(j servedJob) {
		j.finish(j.join("a"), user)
		var got bytes.Buffer
		var progress client.Progress
		timeline, err := j.reader.ExportTables(j.ctx, j.pipe, func(counts []int64) (io.Writer, error) {
			j.wantText(counts, "[0 160]")
			return &got, nil
		}, func(p client.Progress) { progress = p })
		j.check(err)
		want, _ := binary.Append(nil, binary.LittleEndian, user.IDs)
		want = append(want, wire.Bytes32(weights)...)
		size := int64(len(want))
		if !bytes.Equal(got.Bytes(), want) || timeline != 1 || progress.Done != size || progress.Total != size {
			j.Errorf("%d bytes of timeline %d with the progress %+v are not the tables", got.Len(), timeline, progress)
		}

		var batches [][]int64
		var total int64
		j.check(j.reader.ExportTable(j.ctx, j.pipe, "user", func(n int64) error {
			total = n
			return nil
		}, func(ids []int64, _ []float32) error {
			batches = append(batches, slices.Clone(ids))
			return nil
		}))
		if total != rows || len(batches) != 3 || !slices.Equal(slices.Concat(batches...), user.IDs) {
			j.Errorf("%d rows came as %v, want three ascending batches", total, batches)
		}
	})
}
