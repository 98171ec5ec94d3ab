package rundir

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"tributary/job"
	"tributary/layout"
)

// Equal parameters give equal files, whatever the run was called and wherever it
// began.
func TestEqualModels(t *testing.T) {
	l, err := layout.New([]layout.Tensor{{Name: "w", Shape: []int{2, 3}}}, 0)
	if err != nil {
		t.Fatal(err)
	}
	var files [][]byte
	for _, name := range []string{"one", "two"} {
		s := job.Default()
		s.Name, s.Model.Init = name, name+".safetensors"
		path := filepath.Join(t.TempDir(), name)
		if err := SaveModel(path, l, []float32{1, 2, 3, 4, 5, 6}, &job.Record{Name: name, Spec: s, Data: &job.DataRecord{Schema: []byte("{}")}}); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, b)
	}
	if !bytes.Equal(files[0], files[1]) {
		t.Errorf("%q and %q", files[0][:80], files[1][:80])
	}
}
