package checkpoint

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"

	"tributary/layout"
)

// ErrSafetensors is wrapped by the errors of [ReadSafetensors] and [ReadMetadata].
var ErrSafetensors = errors.New("bad safetensors file")

// ReadSafetensors reads the float32 parameters of a model with layout l from a safetensors file. Tensors are matched by
// name, and extra tensors are ignored. It needs little memory beyond the result.
func ReadSafetensors(path string, l *layout.Layout) ([]float32, error) {
	f, r, err := openSafetensors(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSafetensors, err)
	}
	defer f.Close() // only read
	x, err := decodeSafetensors(r, l)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrSafetensors, path, err)
	}
	return x, nil
}

// ReadMetadata returns the __metadata__ map of a safetensors file.
func ReadMetadata(path string) (map[string]string, error) {
	f, r, err := openSafetensors(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // only read
	var meta map[string]string
	head, _, err := splitSafetensors(r)
	if raw, ok := head["__metadata__"]; ok && err == nil {
		err = json.Unmarshal(raw, &meta)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrSafetensors, path, err)
	}
	return meta, nil
}

func openSafetensors(path string) (*os.File, *io.SectionReader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	n, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return f, io.NewSectionReader(f, 0, n), nil
}

// splitSafetensors returns the header entries of a safetensors file by name, and a reader for the tensor data.
func splitSafetensors(r *io.SectionReader) (head map[string]json.RawMessage, data *io.SectionReader, err error) {
	var length [8]byte
	if _, err := r.ReadAt(length[:], 0); errors.Is(err, io.EOF) {
		return nil, nil, fmt.Errorf("%d bytes, too short for a header", r.Size())
	} else if err != nil {
		return nil, nil, err
	}
	n := le.Uint64(length[:])
	if n > uint64(r.Size()-8) {
		return nil, nil, fmt.Errorf("a header of %d bytes in a file of %d", n, r.Size())
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(io.NewSectionReader(r, 8, int64(n)), b); err != nil {
		return nil, nil, err
	}
	if err := json.Unmarshal(b, &head); err != nil {
		return nil, nil, fmt.Errorf("header: %w", err)
	}
	return head, io.NewSectionReader(r, 8+int64(n), r.Size()-8-int64(n)), nil
}

var errTruncated = errors.New("cut short")

// decodeSafetensors reads all tensors of layout l from r. The error lists every tensor that is missing or does not
// match.
func decodeSafetensors(r *io.SectionReader, l *layout.Layout) ([]float32, error) {
	head, data, err := splitSafetensors(r)
	if err != nil {
		return nil, err
	}
	var errs []error
	if 4*int64(l.P) > data.Size() { // The layout may be a claim of the file itself, so it gets no memory yet.
		for i := range l.Tensors {
			if _, err := findTensor(head, data, &l.Tensors[i]); errors.Is(err, errTruncated) {
				return nil, err
			} else if err != nil {
				errs = append(errs, err)
			}
		}
		return nil, cmp.Or(errors.Join(errs...), errors.New("has tensors that overlap"))
	}
	params := make([]float32, l.P)
	for i := range l.Tensors {
		t := &l.Tensors[i]
		if err := decodeTensor(head, data, t, params[t.Offset:t.Offset+t.Len]); errors.Is(err, errTruncated) {
			return nil, err
		} else if err != nil {
			errs = append(errs, err)
		}
	}
	return params, errors.Join(errs...)
}

// findTensor checks that the file has tensor t with its shape, and returns a reader for its values.
func findTensor(head map[string]json.RawMessage, data *io.SectionReader, t *layout.Tensor) (*io.SectionReader, error) {
	raw, ok := head[t.Name]
	if !ok {
		return nil, fmt.Errorf("has no tensor %q", t.Name)
	}
	var e struct {
		Type    string    `json:"dtype"`
		Shape   []int     `json:"shape"`
		Offsets [2]uint64 `json:"data_offsets"`
	}
	if err := json.Unmarshal(raw, &e); err != nil {
		return nil, fmt.Errorf("tensor %q: %w", t.Name, err)
	}
	if e.Type != "F32" || fmt.Sprint(e.Shape) != fmt.Sprint(t.Shape) {
		return nil, fmt.Errorf("tensor %q is %s of shape %v, want F32 of %v", t.Name, e.Type, e.Shape, t.Shape)
	}
	lo, hi := e.Offsets[0], e.Offsets[1]
	if hi > uint64(data.Size()) {
		return nil, fmt.Errorf("%w: tensor %q has bytes %d to %d of %d: copy the file again", errTruncated, t.Name, lo, hi, data.Size())
	}
	if lo > hi || hi-lo != uint64(4*t.Len) {
		return nil, fmt.Errorf("tensor %q: bytes %d to %d of %d, want %d", t.Name, lo, hi, data.Size(), 4*t.Len)
	}
	return io.NewSectionReader(data, int64(lo), int64(hi-lo)), nil
}

func decodeTensor(head map[string]json.RawMessage, data *io.SectionReader, t *layout.Tensor, dst []float32) error {
	r, err := findTensor(head, data, t)
	if err != nil {
		return err
	}
	b, at := make([]byte, min(4*t.Len, 1<<20)), 0 // at is the offset of the next value in b
	for j := range dst {
		if at %= len(b); at == 0 {
			n := min(len(b), 4*(len(dst)-j))
			if _, err := io.ReadFull(r, b[:n]); err != nil {
				return fmt.Errorf("tensor %q: %w", t.Name, err)
			}
		}
		x := math.Float32frombits(le.Uint32(b[at:]))
		at += 4
		if x-x != 0 {
			return fmt.Errorf("tensor %q is %v at element %d", t.Name, x, j)
		}
		dst[j] = x
	}
	return nil
}

// HasOwnHeader reports whether the header of a safetensors file shows that this package has written it. Such a header
// is compact, with sorted keys. The reference library lists the metadata first, and the tensors in the order of their
// data, so HasOwnHeader reports false for a header that has both properties.
func HasOwnHeader(path string) bool {
	f, r, err := openSafetensors(path)
	if err != nil {
		return false
	}
	defer f.Close() // only read
	head, _, err := splitSafetensors(r)
	if err != nil {
		return false
	}
	sorted, err := json.Marshal(head)
	stored := make([]byte, len(sorted))
	if _, readErr := r.ReadAt(stored, 8); err != nil || readErr != nil || !bytes.Equal(stored, sorted) {
		return false
	}
	end := 0
	for i, name := range slices.Sorted(maps.Keys(head)) {
		var t headerEntry
		if name == "__metadata__" && i > 0 {
			return true
		} else if name != "__metadata__" && json.Unmarshal(head[name], &t) == nil {
			if t.Offsets[0] != end {
				return true
			}
			end = t.Offsets[1]
		}
	}
	return false
}
