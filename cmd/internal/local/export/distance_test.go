package export

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/comm/wire"
	"tributary/internal/test/bubble"
)

// modelWithRows writes a model file for denseFile with n rows of the table user.
func modelWithRows(t *testing.T, n int) string {
	const dim = 2
	file, _, err := checkpoint.SafetensorsHeaderOf([]checkpoint.Tensor{{Name: "user.ids", Type: "I64", Shape: []int{n}},
		{Name: "user.rows", Type: "F32", Shape: []int{n, dim}}, {Name: "w", Type: "F32", Shape: []int{7, 5}}, {Name: "b", Type: "F32", Shape: []int{3}}}, nil)
	noError(t, err)
	for id := range n {
		file = le.AppendUint64(file, uint64(id))
	}
	path := filepath.Join(t.TempDir(), "rows.safetensors")
	noError(t, os.WriteFile(path, append(file, wire.Bytes32(make([]float32, n*dim+38))...), 0o600))
	return path
}

func TestDistantExportReadsAhead(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	var tensors string
	for i := range 40 {
		tensors += fmt.Sprintf("{name: w%d, shape: [25000], init: {kind: uniform, scale: 1}},", i)
	}
	for from, sets := range map[string][]string{
		"":                        {"model.tensors=[" + tensors + "]", "chunk=131072", "optimizer.rule=adamw", "steps=1"},
		modelWithRows(t, 400_000): {userTable, "steps=1"},
	} {
		bubble.Test(t, func(t *testing.T) {
			j := finishJob(t, from, sets...)
			var near, far bytes.Buffer
			_, err := Model(t.Context(), j.Checkpoint, &near, Options{State: true})
			noError(t, err)
			var reads atomic.Int64
			ask := j.Ask
			j.Ask = func(ctx context.Context, server, what string, req []byte, out any) error {
				if what == "file-read" {
					reads.Add(1)
					admin.Sleep(ctx, roundTrip)
				}
				return ask(ctx, server, what, req, out)
			}
			began := time.Now()
			_, err = Model(t.Context(), j.Checkpoint, &far, Options{State: true})
			noError(t, err)
			trips := int64(time.Since(began) / roundTrip)
			t.Logf("%d reads take %d round trips", reads.Load(), trips)
			if 2*trips > reads.Load() || !bytes.Equal(near.Bytes(), far.Bytes()) {
				t.Error("want two reads in a round trip, and the same file as nearby")
			}
		})
	}
}
