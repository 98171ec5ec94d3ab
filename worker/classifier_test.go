package worker

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"tributary/checkpoint"
	"tributary/layout"
)

// A small file that claims a large model is refused before that model gets memory.
func TestClaimedModelIsNotAllocated(t *testing.T) {
	file := described(t, amountsJob(t)("model={kind: mlp, hidden: [9]}"))
	saved, meta := must(OpenModel(file)), must(checkpoint.ReadMetadata(file))
	meta[metaModel] = `{"kind": "mlp", "hidden": [8000, 8000]}`
	claims := filepath.Join(t.TempDir(), "claims.safetensors")
	must(0, os.WriteFile(claims, must(checkpoint.Safetensors(must(layout.New(saved.model.Tensors(), 0)), saved.params, meta)), 0o644))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := OpenModel(claims)
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; err == nil || took > 32<<20 {
		t.Errorf("got %v after allocating %d MiB", err, took>>20)
	}
}
