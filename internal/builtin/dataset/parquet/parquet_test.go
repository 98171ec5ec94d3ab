package parquet

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"

	"tributary/internal/builtin/dataset"
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

func source(path string) dataset.Source {
	return dataset.Source{Name: "csv", Path: path, Missing: dataset.MissingMean}
}

func saved(dir string, b []byte) string {
	path := filepath.Join(dir, "table")
	must(0, os.WriteFile(path, b, 0o600))
	return path
}

// predicted returns the features and the class of each row, as tributary predict reads them.
func predicted(s *dataset.Schema, in io.Reader) (all []float32, err error) {
	r, err := s.NewReader(in, "")
	for x := make([]float32, s.Dim()); err == nil; {
		var row dataset.Row
		if row, err = r.Next(x); err == io.EOF {
			return all, nil
		}
		all = append(append(all, x...), float32(row.Class))
	}
	return nil, err
}

// The files that pandas, Polars and pyarrow wrote of one data frame have one digest, and a model sees the same rows in each.
func TestFilesOfOtherPrograms(t *testing.T) {
	same := must(filepath.Glob("testdata/same-*"))
	if len(same) != 12 {
		t.Fatalf("%d files, want 12", len(same))
	}
	for plain, others := range map[string][]string{
		"testdata/plain.csv": same, "testdata/pair-pandas.csv": {"testdata/pair-pandas.parquet"}, "testdata/pair-arrow.csv": {"testdata/pair-arrow.parquet"},
	} {
		want := must(source(plain).Load(1))
		rows := must(predicted(want.Schema, bytes.NewReader(must(os.ReadFile(plain)))))
		for _, path := range others {
			if got, err := source(path).Describe(); err != nil || got.Digest != want.Digest {
				t.Errorf("%s: %v\n%s\nwant %s", path, err, got.Line(), want.Summary.Line())
			}
			f := must(os.Open(path))
			defer f.Close()
			for _, in := range []io.Reader{f, bytes.NewReader(must(os.ReadFile(path)))} { // A file is read in place, and a pipe into memory.
				if got, err := predicted(want.Schema, in); err != nil || !slices.Equal(got, rows) {
					t.Errorf("%s: a model sees other rows than in %s: %v", path, plain, err)
				}
			}
		}
	}
	if dim := must(source("testdata/plain.csv").Describe()).Features; dim != 7 {
		t.Errorf("%d features, want 2 numbers, 3 towns and 2 dates", dim)
	}
}

func TestRefusals(t *testing.T) {
	whole := must(os.ReadFile("testdata/same-pandas.parquet"))
	for path, want := range map[string]string{
		"testdata/refused.xlsx":                  `is an Excel workbook (.xlsx): save the sheet as "CSV UTF-8"`,
		"testdata/refused.feather":               "is an Arrow (Feather) file",
		"testdata/refused-split.json":            `orient="split" writes it: write one object per row`,
		"testdata/refused-table.json":            `orient="table" writes it: write one object per row`,
		"testdata/refused-values.json":           `orient="values" writes it: write one object per row`,
		"testdata/refused-index.json":            `orient="index"`,
		"testdata/nested.parquet":                "image has lists, objects or binary data",
		saved(t.TempDir(), whole[:len(whole)/2]): "is a Parquet file without its end",
		saved(t.TempDir(), slices.Concat(whole[:5], make([]byte, 100), whole[105:])): "is a Parquet file that is damaged",
	} {
		if _, err := source(path).Describe(); !errors.Is(err, dataset.ErrFormat) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v\nwant %s", path, err, want)
		}
	}
	nested := source("testdata/nested.parquet")
	nested.Ignore = []string{"image", "tokens"}
	if sum, err := nested.Describe(); err != nil || sum.Examples != 24 || sum.Features != 1 {
		t.Errorf("without the nested columns: %v, %s", err, sum.Line())
	}
}

// A small file that would fill the memory is refused when it is opened.
func TestBomb(t *testing.T) {
	type row struct{ Text string }
	var b bytes.Buffer
	must(0, parquet.Write(&b, []row{{strings.Repeat("x", anyRatio+1)}}, parquet.Compression(&parquet.Snappy)))
	if _, err := open(bytes.NewReader(b.Bytes()), int64(b.Len())); err != nil {
		t.Errorf("a ratio of about 20: %v", err)
	}
	b.Reset()
	must(0, parquet.Write(&b, []row{{strings.Repeat("x", anyRatio+1)}}, parquet.Compression(&parquet.Zstd), parquet.SkipPageBounds("Text"),
		parquet.SkipPageStatistics("Text")))
	if _, err := open(bytes.NewReader(b.Bytes()), int64(b.Len())); err == nil || !strings.Contains(err.Error(), "more than 256 times its size") {
		t.Errorf("a file of %d bytes: %v", b.Len(), err)
	}
}

func FuzzParquet(f *testing.F) {
	for _, path := range must(filepath.Glob("testdata/*.parquet")) {
		f.Add(must(os.ReadFile(path)))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := open(bytes.NewReader(b), int64(len(b)))
		for err == nil {
			var rows int
			var batch []dataset.Cells
			rows, batch, err = r.Next()
			for _, c := range batch {
				if n := len(c.Numbers) + len(c.Text); len(batch) != len(r.Names()) || n != rows && n != 0 {
					t.Fatalf("%d cells in a batch of %d rows", n, rows)
				}
			}
		}
	})
}
