package checkpoint

import (
	"encoding/json"
	"fmt"
	"io"
	"math/bits"
	"os"
)

// Tensor describes a tensor of a safetensors file.
type Tensor struct {
	Name  string
	Type  string // as the format calls it, such as F32
	Shape []int
}

// typeBytes has the size of an element of each type that this package reads.
var typeBytes = map[string]int{"I64": 8, "F64": 8, "F32": 4, "F16": 2, "BF16": 2}

// writtenTypeBytes is like typeBytes for the types that this package only writes.
var writtenTypeBytes = map[string]int{"I32": 4, "I16": 2, "I8": 1, "U8": 1, "BOOL": 1}

// ElementBytes returns the size of one element of the tensor, or 0 if its type is unknown.
func (t Tensor) ElementBytes() int { return max(typeBytes[t.Type], writtenTypeBytes[t.Type]) }

// SafetensorsHeaderOf returns the start of a safetensors file in which the data of the tensors follow in order, and the
// size of those data.
func SafetensorsHeaderOf(tensors []Tensor, meta map[string]string) (head []byte, size int64, err error) {
	var h header
	seen := map[string]bool{}
	for _, t := range tensors {
		if seen[t.Name] {
			return nil, 0, fmt.Errorf("safetensors: two tensors have the name %q", t.Name)
		}
		seen[t.Name] = true
		h.add(t.Name, t.Type, t.ElementBytes(), t.Shape)
	}
	head, err = h.encode(meta)
	return head, int64(h.size), err
}

// TensorFile reads the tensors of a safetensors file on demand.
type TensorFile struct {
	Meta map[string]string

	f    *os.File
	head map[string]json.RawMessage
	data *io.SectionReader
}

// OpenTensors opens a safetensors file and reads its header. The caller must close the result.
func OpenTensors(path string) (*TensorFile, error) {
	f, r, err := openSafetensors(path)
	if err != nil {
		return nil, err
	}
	t := &TensorFile{f: f}
	if t.head, t.data, err = splitSafetensors(r); err == nil && t.Has("__metadata__") {
		err = json.Unmarshal(t.head["__metadata__"], &t.Meta)
	}
	if err != nil {
		f.Close() // only read
		return nil, fmt.Errorf("%w: %s: %w", ErrSafetensors, path, err)
	}
	return t, nil
}

// Has reports whether the file has the named tensor.
func (f *TensorFile) Has(name string) bool { return f.head[name] != nil }

// Find returns the description of the named tensor, and a reader for its bytes.
func (f *TensorFile) Find(name string) (Tensor, *io.SectionReader, error) {
	var e headerEntry
	if !f.Has(name) {
		return Tensor{}, nil, fmt.Errorf("it has no tensor %q", name)
	}
	if err := json.Unmarshal(f.head[name], &e); err != nil {
		return Tensor{}, nil, fmt.Errorf("tensor %q: %w", name, err)
	}
	size, lo, hi := uint64(typeBytes[e.Type]), int64(e.Offsets[0]), int64(e.Offsets[1])
	if size == 0 {
		return Tensor{}, nil, fmt.Errorf("tensor %q has the type %.20s, which is not supported", name, e.Type)
	}
	fits := lo >= 0 && lo <= hi && hi <= f.data.Size()
	for _, n := range e.Shape {
		overflow, product := bits.Mul64(size, uint64(n))
		size, fits = product, fits && n >= 0 && overflow == 0
	}
	if !fits || size != uint64(hi-lo) {
		return Tensor{}, nil, fmt.Errorf("tensor %q of shape %v has bytes %d to %d of %d: copy the file again", name, e.Shape, lo, hi, f.data.Size())
	}
	return Tensor{name, e.Type, e.Shape}, io.NewSectionReader(f.data, lo, hi-lo), nil
}

// Close closes the file.
func (f *TensorFile) Close() error { return f.f.Close() }
