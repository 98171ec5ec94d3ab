package parquet

import (
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"
	"pgregory.net/rapid"

	"tributary/dataset"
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

func gzipped(b []byte) []byte {
	var out bytes.Buffer
	z := must(gzip.NewWriterLevel(&out, gzip.NoCompression))
	must(z.Write(b))
	must(0, z.Close())
	return out.Bytes()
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

// The files that pandas, Polars and pyarrow wrote of one table have one digest, and a model sees the same rows in each.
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

// visit is a row of the table of TestEveryFormatHasOneDigest.
type visit struct {
	Count  int64     `json:"count" parquet:"count"`
	Size   *float64  `json:"size" parquet:"size,optional"`
	Town   string    `json:"town" parquet:"town,dict,optional"`
	Member bool      `json:"member" parquet:"member"`
	Seen   time.Time `json:"seen" parquet:"seen,timestamp(microsecond)"`
	Owner  int64     `json:"owner" parquet:"owner"`
	Weight float64   `json:"weight" parquet:"weight"`
	Class  int32     `json:"class" parquet:"class"`
}

var visitNames = []string{"count", "size", "town", "member", "seen", "owner", "weight", "class"}

func (v visit) values() []any {
	var size any
	if v.Size != nil {
		size = *v.Size
	}
	return []any{v.Count, size, v.Town, v.Member, v.Seen.Format("2006-01-02 15:04:05.000"), v.Owner, v.Weight, v.Class}
}

func drawVisits(r *rapid.T) []visit {
	// Some sizes lie exactly between two float32 values, where a number and its text round differently.
	halfway := rapid.Map(rapid.Float32Range(0.001, 1000), func(x float32) float64 { return math.Float64frombits(math.Float64bits(float64(x)) | 1<<28) })
	size := rapid.OneOf(rapid.Float64Range(-1e9, 1e9), halfway)
	visits := make([]visit, rapid.IntRange(12, 80).Draw(r, "rows"))
	for i := range visits {
		visits[i] = visit{
			Count: rapid.Int64().Draw(r, "count"), Town: rapid.SampledFrom([]string{"Köln", "", "Le Mans", `a "b", c`, "two\nlines"}).Draw(r, "town"),
			Member: rapid.Bool().Draw(r, "member"), Seen: time.UnixMilli(rapid.Int64Range(-1e12, 4e12).Draw(r, "seen")).UTC(),
			Owner: 1<<60 + rapid.Int64Range(0, 3).Draw(r, "owner"), Weight: float64(rapid.IntRange(1, 99).Draw(r, "weight")) / 10, Class: int32(i % 3),
		}
		if i == 0 || rapid.IntRange(0, 9).Draw(r, "present") > 0 {
			visits[i].Size = new(size.Draw(r, "size"))
		}
	}
	return visits
}

// asCSV repeats the header before row again, if that is not 0.
func asCSV(visits []visit, separator rune, again int) []byte {
	var b bytes.Buffer
	w := csv.NewWriter(&b)
	w.Comma = separator
	for i, v := range visits {
		if i == 0 || i == again {
			must(0, w.Write(visitNames))
		}
		var cells []string
		for _, x := range v.values() {
			cells = append(cells, strings.ReplaceAll(fmt.Sprint(x), "<nil>", ""))
		}
		must(0, w.Write(cells))
	}
	w.Flush()
	return b.Bytes()
}

func asJSONLines(visits []visit) (b []byte) {
	for _, v := range visits {
		b = append(append(b, must(json.Marshal(v))...), '\n')
	}
	return b
}

func asJSONColumns(visits []visit) []byte {
	var columns []string
	for k, name := range visitNames {
		var cells []string
		for i, v := range visits {
			cells = append(cells, fmt.Sprintf(`"%d":%s`, i, must(json.Marshal(v.values()[k]))))
		}
		columns = append(columns, fmt.Sprintf("%q:{%s}", name, strings.Join(cells, ",")))
	}
	return []byte("{" + strings.Join(columns, ",") + "}")
}

func TestEveryFormatHasOneDigest(t *testing.T) {
	dir := t.TempDir()
	codecs := []compress.Codec{&parquet.Uncompressed, &parquet.Snappy, &parquet.Zstd, &parquet.Lz4Raw}
	rapid.Check(t, func(r *rapid.T) {
		visits := drawVisits(r)
		var columns bytes.Buffer
		must(0, parquet.Write(&columns, visits, parquet.Compression(codecs[rapid.IntRange(0, len(codecs)-1).Draw(r, "codec")]),
			parquet.MaxRowsPerRowGroup(rapid.Int64Range(5, 100).Draw(r, "group")), parquet.PageBufferSize(rapid.IntRange(64, 4096).Draw(r, "page")),
			parquet.DataPageVersion(rapid.IntRange(1, 2).Draw(r, "version"))))
		digest := func(name string, b []byte) string {
			s := source(saved(dir, b))
			s.Client, s.Columns, s.Decimal = "owner", map[string]string{"weights": "weight"}, dataset.DecimalPoint
			sum, err := s.Describe()
			if err != nil {
				r.Fatalf("%s: %v", name, err)
			}
			return sum.Digest
		}
		want, zipped := digest("CSV", asCSV(visits, ',', 0)), rapid.Bool().Draw(r, "gzip")
		for name, b := range map[string][]byte{
			"CSV with the header twice": asCSV(visits, ',', len(visits)/2),
			"TSV":                       asCSV(visits, '\t', 0),
			"JSON lines":                asJSONLines(visits),
			"JSON lines with NaN":       bytes.ReplaceAll(asJSONLines(visits), []byte("null"), []byte("NaN")),
			"JSON records":              must(json.Marshal(visits)),
			"JSON columns":              asJSONColumns(visits),
			"Parquet":                   columns.Bytes(),
		} {
			if zipped {
				b = gzipped(b)
			}
			if got := digest(name, b); got != want {
				r.Errorf("%s has another digest than CSV", name)
			}
		}
	})
}

// Servers and Go clients do not link the library.
func TestLibraryStaysOut(t *testing.T) {
	deps := string(must(exec.Command("go", "list", "-deps", "tributary/cluster/...", "tributary/client", "tributary/dataset", "tributary/sim/local").Output()))
	if !strings.Contains(deps, "tributary/shard\n") || strings.Contains(deps, "parquet") {
		t.Errorf("want the servers' packages and nothing of Parquet, got:\n%s", deps)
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
