package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	"tributary/checkpoint"
	"tributary/internal/core/watch"
	"tributary/job"
)

// TestJobContinuesFromExport: a job of 200 steps equals 100 steps, an export with the optimizer's state, and a new job
// of 100 steps. Rules that count their updates are told the count.
func TestJobContinuesFromExport(t *testing.T) {
	t.Parallel()
	r := newRig(t, clicksJob(t, "servers=1", "shards=2", "steps=1", "checkpoint.every=0", "embeddings.tag.expire=0", "model.tensors=[{name: w, shape: [16, 12], init: {kind: normal, scale: 0.1}}]"))
	continues := func(name string, half uint64, more ...string) {
		t.Helper()
		whole := r.another("name=whole-"+name, fmt.Sprint("steps=", 2*half))
		first := r.another("name=first-"+name, fmt.Sprint("steps=", half))
		first.digestOfShards()
		file, _ := first.export("--state")
		second := r.another(append(more, "name=second-"+name, fmt.Sprint("steps=", half), "shards=3", "model.init="+file)...)
		x := second.trainer()
		x.first = half
		x.until(half + 1)
		second.until("the job finishes", (*watch.Status).Ended)
		if _, got := second.export(); got != whole.digestOfShards() {
			t.Errorf("%s: two jobs of %d steps differ from one of %d", name, half, 2*half)
		}
		r.refuses("export without --state", "submit", write(t, second.spec), "--set", "name=other", "--set", "optimizer={rule: lion, hyper: {momentum: null}}")
	}
	continues("tables", 100, "optimizer.updates=100") // The first update of momentum differs.
	r.spec.Embeddings, r.spec.EmbeddingMemory = nil, 0
	for _, rule := range []string{"adamw", "adafactor", "schedule_free_adamw"} {
		r.spec.Optimizer = job.Default().Optimizer
		r.spec.Optimizer.Rule, r.spec.Optimizer.Hyper, r.spec.Optimizer.Schedule.Kind = rule, nil, "constant"
		r.spec.Optimizer.Schedule.Warmup = 0
		continues(rule, 4, "optimizer.updates=4")
	}
}

// rowsFile writes a model file with only the table user. rows is a slice of float32, or of the bits of halves.
func rowsFile(t *testing.T, ids []int64, dtype string, dim int, rows any) string {
	head, _, err := checkpoint.SafetensorsHeaderOf([]checkpoint.Tensor{{Name: "user.ids", Type: "I64", Shape: []int{len(ids)}},
		{Name: "user.rows", Type: dtype, Shape: []int{len(ids), dim}}}, nil)
	closed(t, err)
	file, b := filepath.Join(t.TempDir(), "rows.safetensors"), bytes.NewBuffer(head)
	closed(t, binary.Write(b, binary.LittleEndian, ids))
	closed(t, binary.Write(b, binary.LittleEndian, rows))
	closed(t, os.WriteFile(file, b.Bytes(), 0o600))
	return file
}

// TestInitialRows: rows in any order and of any supported type start a job, and bad ones are refused before it exists.
func TestInitialRows(t *testing.T) {
	t.Parallel()
	r := newRig(t, clicksJob(t, "servers=1", "embeddings.user.dim=1"))
	ids := []int64{9, math.MinInt64, 4}
	for dtype, rows := range map[string]any{"F32": []float32{1, -2, 0.5}, "F16": []uint16{0x3c00, 0xc000, 0x3800}, "BF16": []uint16{0x3f80, 0xc000, 0x3f00}} {
		other := r.another(fmt.Sprintf("name=of-%x", dtype), "model.init="+rowsFile(t, ids, dtype, 1, rows))
		other.trainer()
		other.ps(0, "9\t1\n-9223372036854775808\t-2\n4\t0.5\n5\tno row\n", "lookup", other.spec.Name, "user", "9", "-9223372036854775808", "4", "5")
	}
	for want, file := range map[string]string{
		"rows 0 and 2 both have the id 9":                     rowsFile(t, []int64{9, 1, 9}, "F32", 1, make([]float32, 3)),
		"of shape [3 2], want F32, F16 or BF16 of [3 1]":      rowsFile(t, ids, "F32", 2, make([]float32, 6)),
		`table "user": row 2, of id 4, has the value NaN`:     rowsFile(t, ids, "F32", 1, []float32{0, 0, float32(math.NaN())}),
		`"user.rows" of shape [3 1] has bytes 24 to 36 of 32`: rowsFile(t, ids, "F32", 1, make([]float32, 2)),
	} {
		r.ps(1, want, "submit", write(t, r.spec), "--set", "name=bad", "--set", "model.init="+file)
		r.refuses("no such job", "status", "bad")
	}
}
