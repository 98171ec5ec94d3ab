package dataset

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// write puts a file into a folder of the test and returns its path.
func write(t testing.TB, dir, name string, b []byte) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func compressed(t testing.TB, b []byte) []byte {
	t.Helper()
	var buf bytes.Buffer
	z := gzip.NewWriter(&buf)
	if _, err := z.Write(b); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}

func idx(dims []uint32, body ...byte) []byte {
	b := []byte{0, 0, 8, byte(len(dims))}
	for _, d := range dims {
		b = binary.BigEndian.AppendUint32(b, d)
	}
	return append(b, body...)
}

func TestDigits(t *testing.T) {
	all, err := digits(&Summary{})
	if err != nil {
		t.Fatal(err)
	}
	raw := all.Train
	if raw.N != 1797 || raw.Dim != 64 || raw.Classes != 10 || raw.Height != 8 || raw.Width != 8 {
		t.Errorf("digits: %d examples of %d features in %d classes, %d×%d", raw.N, raw.Dim, raw.Classes, raw.Height, raw.Width)
	}
	// The first line of the file is a zero: 0,0,5,13,9,1,0,0,...
	if raw.Y[0] != 0 || !slices.Equal(raw.X[:8], []float32{0, 0, 5, 13, 9, 1, 0, 0}) {
		t.Errorf("first example: %d, %v", raw.Y[0], raw.X[:8])
	}
	set, err := Source{Name: "digits"}.Load(1)
	if err != nil {
		t.Fatal(err)
	}
	if set.Train.N != len(set.Split.Train) || set.Test.N != len(set.Split.Test) || set.Train.N+set.Test.N != raw.N {
		t.Fatalf("parts of %d and %d, split of %d and %d", set.Train.N, set.Test.N, len(set.Split.Train), len(set.Split.Test))
	}
	for part, indices := range map[*Examples][]int{set.Train: set.Split.Train, set.Test: set.Split.Test} {
		for i, k := range indices {
			for j, v := range raw.X[64*k : 64*k+64] {
				if part.X[64*i+j] != v/16 {
					t.Fatalf("example %d, feature %d is %v, want %v of 16", k, j, part.X[64*i+j], v)
				}
			}
			if part.Y[i] != raw.Y[k] {
				t.Fatalf("example %d is of class %d, want %d", k, part.Y[i], raw.Y[k])
			}
		}
	}
}

// The parts are disjoint and complete, and a fifth of each class is in Test.
func TestSplit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		y := rapid.SliceOfN(rapid.Int32Range(0, 3), 0, 60).Draw(t, "y")
		seed := rapid.Uint64().Draw(t, "seed")
		s := NewSplit(y, 4, seed)
		both := append(slices.Clone(s.Train), s.Test...)
		slices.Sort(both)
		for i, k := range both {
			if i != k {
				t.Fatalf("parts %v", s)
			}
		}
		if len(both) != len(y) || !slices.IsSorted(s.Train) || !slices.IsSorted(s.Test) {
			t.Fatalf("parts %v of %d examples", s, len(y))
		}
		var total, test [4]int
		for _, c := range y {
			total[c]++
		}
		for _, i := range s.Test {
			test[y[i]]++
		}
		for c := range total {
			if want := int(math.Round(float64(total[c]) / 5)); test[c] != want {
				t.Fatalf("%d of %d examples of class %d, want %d", test[c], total[c], c, want)
			}
		}
	})
	y := make([]int32, 100)
	a, b, c := NewSplit(y, 1, 1), NewSplit(y, 1, 1), NewSplit(y, 1, 2)
	if !slices.Equal(a.Test, b.Test) || slices.Equal(a.Test, c.Test) {
		t.Errorf("seed 1: %v and %v, seed 2: %v", a.Test, b.Test, c.Test)
	}
}

func TestLoadMNIST(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "train-images-idx3-ubyte", idx([]uint32{3, 1, 2}, 0, 255, 51, 0, 0, 102))
	write(t, dir, "train-labels-idx1-ubyte.gz", compressed(t, idx([]uint32{3}, 1, 0, 1)))
	write(t, dir, "t10k-images-idx3-ubyte.gz", compressed(t, idx([]uint32{1, 1, 2}, 255, 255)))
	write(t, dir, "t10k-labels-idx1-ubyte", idx([]uint32{1}, 2))
	for _, name := range []string{"mnist", "fashion-mnist"} {
		set, err := Source{Name: name, Path: dir}.Load(1)
		if err != nil {
			t.Fatal(err)
		}
		train, test, split := set.Train, set.Test, set.Split
		if train.Name != name || train.N != 3 || train.Dim != 2 || train.Height != 1 || train.Width != 2 || split != nil {
			t.Errorf("%s: %+v, split %v", name, train, split)
		}
		if !slices.Equal(train.X, []float32{0, 1, 0.2, 0, 0, 0.4}) || !slices.Equal(train.Y, []int32{1, 0, 1}) ||
			!slices.Equal(test.X, []float32{1, 1}) || !slices.Equal(test.Y, []int32{2}) {
			t.Errorf("%s: %v %v, %v %v", name, train.X, train.Y, test.X, test.Y)
		}
		if train.Classes != 3 || test.Classes != 3 {
			t.Errorf("%s: %d and %d classes, want 3 of both parts", name, train.Classes, test.Classes)
		}
	}
	write(t, dir, "t10k-labels-idx1-ubyte", idx([]uint32{1}, 0))
	if set, err := (Source{Name: "mnist", Path: dir}).Load(1); err != nil || set.Train.Classes != 2 || set.Test.Classes != 2 {
		t.Errorf("a test part without the last class: %+v, %v", set, err)
	}
	write(t, dir, "t10k-images-idx3-ubyte.gz", idx([]uint32{1, 2, 1}, 255, 255))
	if _, err := (Source{Name: "mnist", Path: dir}).Load(1); !errors.Is(err, ErrFormat) {
		t.Errorf("test images of another size: %v", err)
	}
}

func TestMissingData(t *testing.T) {
	dir := t.TempDir()
	for name, hint := range map[string]string{"mnist": "make data", "fashion-mnist": "dataset-fashion-mnist"} {
		_, err := Source{Name: name, Path: dir}.Load(1)
		if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), hint) || !strings.Contains(err.Error(), dir) {
			t.Errorf("Load(%s): %v", name, err)
		}
	}
	write(t, dir, "train-images-idx3-ubyte", idx([]uint32{1, 1, 1}, 0))
	if _, err := (Source{Name: "mnist", Path: dir}).Load(1); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "train-labels-idx1-ubyte") {
		t.Errorf("Load without labels: %v", err)
	}
	for _, name := range []string{"csv", "libsvm"} {
		if _, err := (Source{Name: name, Path: filepath.Join(dir, "none")}).Load(1); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Load(%s): %v", name, err)
		}
		if _, err := (Source{Name: name, Path: ""}).Load(1); err == nil {
			t.Errorf("Load(%s) without a path: no error", name)
		}
	}
	if _, err := (Source{Name: "imagenet", Path: ""}).Load(1); err == nil || !strings.Contains(err.Error(), "want one of digits") {
		t.Errorf("unknown name: %v", err)
	}
}

func TestBrokenIDX(t *testing.T) {
	labels := idx([]uint32{2}, 0, 1)
	good := idx([]uint32{2, 1, 1}, 7, 8)
	half := compressed(t, bytes.Repeat(good, 100))
	for _, c := range []struct {
		name           string
		images, labels []byte
		file, want     string // the file at fault and what of it
	}{
		{"empty", nil, labels, "images", "0 bytes, too short for the header of an IDX file"},
		{"text", []byte("<html>not found</html>"), labels, "images", "not an IDX file"},
		{"labels for images", labels, labels, "images", "too short"},
		{"images for labels", good, good, "labels", "IDX type 0x08 with 3 dimensions, want 0x08 with 1"},
		{"floats", append([]byte{0, 0, 13, 3}, good[4:]...), labels, "images", "IDX type 0x0d"},
		{"truncated", good[:len(good)-1], labels, "images", "declares 2 bytes of data and has 1: truncated or damaged"},
		{"trailing", append(slices.Clone(good), 0), labels, "images", "declares 2 bytes of data and has 3"},
		{"no images", idx([]uint32{0, 1, 1}), labels, "images", "dimension 1 is 0"},
		{"claims 16 TB", idx([]uint32{1 << 20, 4096, 4096}, 1), labels, "images", "has 1: truncated"},
		{"overflow", idx([]uint32{1<<32 - 1, 1<<32 - 1, 1<<32 - 1}), labels, "images", "dimension 2 is 4294967295"},
		{"counts differ", idx([]uint32{3, 1, 1}, 7, 8, 9), labels, "labels", "2 labels for the 3 images"},
		{"gzip cut off", half[:len(half)-9], labels, "images", "the compressed file is truncated"},
		{"gzip header only", []byte{0x1f, 0x8b}, labels, "images", "the compressed file is truncated"},
	} {
		dir := t.TempDir()
		_, err := LoadIDX(write(t, dir, "images", c.images), write(t, dir, "labels", c.labels))
		if !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", c.name, err)
			continue
		}
		text := err.Error()
		if !strings.Contains(text, filepath.Join(dir, c.file)+": ") || !strings.Contains(text, c.want) || strings.Contains(text, "\n") {
			t.Errorf("%s: %q\nwant %s and %q", c.name, text, c.file, c.want)
		}
	}
}

// whole checks what every decoder promises, whatever its input.
func whole(t *testing.T, d *Examples, input int) {
	if d.N < 1 || d.Dim < 1 || len(d.X) != d.N*d.Dim || len(d.Y) != d.N {
		t.Fatalf("%d×%d examples, %d values, %d labels", d.N, d.Dim, len(d.X), len(d.Y))
	}
	if len(d.X) > max(1<<16, 64*input) {
		t.Fatalf("%d values from %d bytes", len(d.X), input)
	}
	for _, c := range d.Y {
		if c < 0 || int(c) >= d.Classes {
			t.Fatalf("class %d of %d", c, d.Classes)
		}
	}
	for _, v := range d.X {
		if v-v != 0 {
			t.Fatalf("value %v", v)
		}
	}
}

func FuzzDecodeIDX(f *testing.F) {
	f.Add(idx([]uint32{2, 1, 1}, 7, 8))
	f.Add(idx([]uint32{2}, 7, 8))
	f.Add(idx([]uint32{1 << 31, 4096, 4096}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if y, err := decodeLabels(b); err == nil && len(y) != len(b)-8 {
			t.Fatalf("%d labels from %d bytes", len(y), len(b))
		}
		if d, err := decodeImages(b); err == nil {
			d.Y, d.Classes = make([]int32, d.N), 1
			whole(t, d, len(b))
		}
	})
}

// Compressed or not, readFile gives the content back or an error of one line.
func FuzzDecompress(f *testing.F) {
	f.Add(compressed(f, []byte("1,2\n")))
	f.Add([]byte("1,2\n"))
	f.Add([]byte{0x1f, 0x8b, 8})
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := decompress(bytes.NewReader(b))
		if err == nil && (len(b) < 2 || b[0] != 0x1f || b[1] != 0x8b) && !bytes.Equal(got, b) {
			t.Fatalf("%d bytes from %d", len(got), len(b))
		}
	})
}
