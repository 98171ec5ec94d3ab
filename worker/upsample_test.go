package worker

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tributary/checkpoint"
	"tributary/job"
	"tributary/layout"
)

// described is a model file as tributary up writes it, with the first parameters of a job.
func described(t *testing.T, s *job.Spec) string {
	rec, err := NewRecord(s)
	if err != nil {
		t.Fatal(err)
	}
	l, err := layout.New(rec.Tensors, 0)
	if err != nil {
		t.Fatal(err)
	}
	params := make([]float32, l.P)
	l.InitParams(1, layout.Range{Hi: l.P}, params)
	meta := map[string]string{}
	if err := Describe(rec, meta); err != nil {
		t.Fatal(err)
	}
	b, err := checkpoint.Safetensors(l, params, meta)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "model.safetensors")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// Examples that a model has not learned come once more, after all others, and the data are
// other data then.
func TestUpsample(t *testing.T) {
	s := job.Default()
	plain, err := NewTask(s)
	if err != nil {
		t.Fatal(err)
	}
	s.Data.Upsample = described(t, job.Default())
	more, err := NewTask(s)
	if err != nil {
		t.Fatal(err)
	}
	n, dim := plain.Train.N, plain.Train.Dim
	if more.Train.N <= n || more.Train.N >= 2*n || more.Test != plain.Test && more.Test.N != plain.Test.N {
		t.Fatalf("%d training examples, were %d", more.Train.N, n)
	}
	if more.Digest == plain.Digest {
		t.Error("the digest is that of the plain data")
	}
	seen := map[string]bool{}
	key := func(x []float32) string { return string(grey(x)) }
	for i := range n {
		seen[key(plain.Train.X[i*dim:(i+1)*dim])] = true
	}
	for i := n; i < more.Train.N; i++ {
		if !seen[key(more.Train.X[i*dim:(i+1)*dim])] {
			t.Fatalf("example %d is new", i)
		}
	}
	other := job.Default()
	other.Data.Name, other.Data.Upsample = "synthetic", s.Data.Upsample
	if _, err := NewTask(other); err == nil || !strings.Contains(err.Error(), "data.upsample: the model in") {
		t.Errorf("a model for other data: %v", err)
	}
	other.Data.Upsample = frozenFile(t, 1)
	if _, err := NewTask(other); err == nil || !strings.Contains(err.Error(), "data.upsample") {
		t.Errorf("a model that says nothing of its data: %v", err)
	}
}

func grey(x []float32) (b []byte) {
	for _, v := range x {
		b = append(b, byte(v*255))
	}
	return b
}
