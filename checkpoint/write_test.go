package checkpoint

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/layout"
)

// A file of 32 MiB is written, verified, read and found damaged with a small part of that in memory.
func TestBoundedMemory(t *testing.T) {
	const chunks, floats = 128, 1 << 16
	d, id := serving(t, Dir{Path: filepath.Join(t.TempDir(), "job"), Job: []byte(aJob)}, 0), ledger.CheckpointID{Timeline: 1, Step: 2}
	section := func(i int) snapshot.Section {
		x := make([]float32, floats)
		x[i] = 1
		return snapshot.Section{Name: "params", Range: layout.Range{Lo: i * floats, Hi: (i + 1) * floats}, F32: x}
	}
	var m runtime.MemStats
	live := func() int64 { runtime.GC(); runtime.ReadMemStats(&m); return int64(m.HeapAlloc) }
	before := live()
	small := func(when string) {
		if n := live() - before; n > chunks*floats {
			t.Errorf("%s, %d bytes are in memory", when, n)
		}
	}
	w, err := d.Create(0, id)
	for i := 0; i < chunks && err == nil; i++ {
		err = w.Add([]snapshot.Section{section(i)})
	}
	small("before the commit")
	if err := errors.Join(err, w.Commit(nil)); err != nil {
		t.Fatal(err)
	}
	next := 1
	err = d.Read(0, id, func(e Entry) bool { return e.Lo > 0 }, func(s snapshot.Section) error {
		if next == chunks-1 {
			small("at the last section")
		}
		if !reflect.DeepEqual(s, section(next)) {
			t.Fatalf("section %d is %s %v", next, s.Name, s.Range)
		}
		next++
		return nil
	})
	if err != nil || next != chunks {
		t.Fatalf("read up to section %d: %v", next, err)
	}
	if err := os.Truncate(d.file(0, id), 4*chunks*floats); err != nil {
		t.Fatal(err)
	}
	live()
	allocated := m.TotalAlloc
	err = File{Path: d.file(0, id), Cut: id}.Verify()
	if live(); !errors.Is(err, ErrCorrupt) || m.TotalAlloc-allocated > chunks*floats {
		t.Errorf("%d bytes were allocated to find: %v", m.TotalAlloc-allocated, err)
	}
}

func TestDiscardLeavesNoFile(t *testing.T) {
	d := serving(t, Dir{Path: filepath.Join(t.TempDir(), "job"), Job: []byte(aJob)}, 0)
	w, err := d.Create(0, ledger.CheckpointID{Timeline: 1, Step: 2})
	if err != nil || w.Add(sample()) != nil {
		t.Fatal(err)
	}
	w.Discard()
	if left, err := os.ReadDir(d.Path); err != nil || len(left) != 1 {
		t.Errorf("the folder has %v besides its marker: %v", left, err)
	}
}

// Values follow the job's order of tensors, whatever their order in the file.
func TestOpenValues(t *testing.T) {
	a, b := layout.Tensor{Name: "a", Shape: []int{3}}, layout.Tensor{Name: "b", Shape: []int{2}}
	stored, _ := layout.New([]layout.Tensor{a, b}, 0)
	wanted, _ := layout.New([]layout.Tensor{b, a}, 0)
	file, err := Safetensors(stored, []float32{1, 2, 3, 4, 5}, nil)
	path := filepath.Join(t.TempDir(), "model.safetensors")
	if err := errors.Join(err, WriteFile(path, file)); err != nil {
		t.Fatal(err)
	}
	v, err := OpenValues(path, wanted)
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	if got, err := io.ReadAll(io.NewSectionReader(v, 4, 100)); err != nil || !bytes.Equal(got, wire.Bytes32([]float32{5, 1, 2, 3})) {
		t.Errorf("read %v: %v", got, err)
	}
	other, _ := layout.New([]layout.Tensor{{Name: "a", Shape: []int{4}}}, 0)
	if _, err := OpenValues(path, other); !errors.Is(err, ErrSafetensors) {
		t.Errorf("another shape: %v", err)
	}
}

// A process that is killed while it writes leaves nothing under the name of a checkpoint.
func TestFileIsNamedOnlyWhenComplete(t *testing.T) {
	d := serving(t, Dir{Path: filepath.Join(t.TempDir(), "job"), Job: []byte(aJob)}, 0)
	id := ledger.CheckpointID{Timeline: 1, Step: 2}
	w, err := d.Create(0, id)
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Add(sample()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(d.file(0, id)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the unfinished file has the checkpoint's name: %v", err)
	}
	if err := w.Commit(nil); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Load(0, id); err != nil {
		t.Errorf("the finished file cannot be read: %v", err)
	}
}
