package training

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/internal/client"
	"tributary/job"
	"tributary/job/jobfile"
	"tributary/job/plan"
)

// recordWithTables returns a job with the tables a and b, and with three dense parameters, so that it is padded.
func recordWithTables(t testing.TB) *job.Record {
	spec, err := jobfile.Parse([]byte(`{"name":"x","data":{"name":"none"},"model":{"kind":"tensors","tensors":[{"name":"w","shape":[3]}]},
		"embeddings":{"a":{"dim":1},"b":{"dim":2}}}`))
	if err != nil {
		t.Fatal(err)
	}
	return job.NewRecord(spec, nil)
}

// tablesWithRows returns tables whose parent's memory holds, from byte 4 on, one row of table a and two of table b.
func tablesWithRows(t testing.TB) *tableState {
	pipe, err := plan.Compile(recordWithTables(t))
	if err != nil {
		t.Fatal(err)
	}
	memory, err := os.Create(filepath.Join(t.TempDir(), "memory"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { memory.Close() })
	for _, x := range []any{int32(0), int64(-7), float32(1), []int64{1 << 62, 3}, []float32{2, 3, 4, 5}} {
		if err := binary.Write(memory, binary.LittleEndian, x); err != nil {
			t.Fatal(err)
		}
	}
	return &tableState{member: &member{Core: &Core{Conn: attach.NewConn(nil, memory, nil)}, pipe: pipe}}
}

func partsAt(at int64, parts ...tablePart) *tableParts {
	return &tableParts{At: at, Tables: parts}
}

func TestReadParts(t *testing.T) {
	s := tablesWithRows(t)
	got, err := s.readParts(partsAt(4, tablePart{"a", 1, 1}, tablePart{"b", 2, 2}), true)
	want := []client.EmbeddingGrad{{Table: "a", IDs: []int64{-7}, Grads: []float32{1}}, {Table: "b", IDs: []int64{1 << 62, 3}, Grads: []float32{2, 3, 4, 5}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for _, q := range []*tableParts{partsAt(4, tablePart{"c", 1, 1}), partsAt(4, tablePart{"a", 2, 1}), partsAt(4, tablePart{"a", 1, -1}),
		partsAt(4, tablePart{"a", 1, 1 << 60}), partsAt(-1, tablePart{"a", 1, 1}), partsAt(20, tablePart{"b", 2, 2})} {
		if _, err := s.readParts(q, true); !errors.Is(err, attach.ErrUsage) {
			t.Errorf("%+v: got %v, want a refusal", q, err)
		}
	}
}

func FuzzReadParts(f *testing.F) {
	s := tablesWithRows(f)
	f.Add(int64(4), 1, 2, true)
	f.Add(int64(1<<63-1), 0, 1<<62, false)
	f.Fuzz(func(t *testing.T, at int64, a, b int, gradients bool) {
		parts, err := s.readParts(partsAt(at, tablePart{"a", 1, a}, tablePart{"b", 2, b}), gradients)
		if err == nil && (len(parts[0].IDs) != a || len(parts[1].Grads) != 2*b) {
			t.Errorf("got %v for %d and %d ids", parts, a, b)
		}
	})
}

func TestPadFirst(t *testing.T) {
	first := &admin.First{Params: bytes.NewReader(attach.Raw([]float32{1, 2, 3, 4, 5, 6})), Slots: []string{"m"}}
	if err := padFirst(first, recordWithTables(t)); err != nil {
		t.Fatal(err)
	}
	got, padding := slices.Repeat([]float32{9}, 128), make([]float32, 61)
	_, err := first.Params.ReadAt(attach.Raw(got), 0)
	if want := slices.Concat([]float32{1, 2, 3}, padding, []float32{4, 5, 6}, padding); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}
