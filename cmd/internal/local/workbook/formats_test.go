package workbook

import (
	"bytes"
	"compress/gzip"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"
	"github.com/xuri/excelize/v2"
	"pgregory.net/rapid"

	"tributary/internal/builtin/dataset"
	_ "tributary/internal/builtin/dataset/parquet"
)

func saved(dir, name string, b []byte) string {
	path := filepath.Join(dir, name)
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

func asParquet(visits []visit) []byte {
	var b bytes.Buffer
	must(0, parquet.Write(&b, visits))
	return b.Bytes()
}

// asWorkbook stores booleans as text, in the spelling of the other formats.
func asWorkbook(visits []visit) []byte {
	f := excelize.NewFile()
	must(0, f.SetSheetRow("Sheet1", "A1", &visitNames))
	for i, v := range visits {
		cells := v.values()
		cells[3], cells[4] = fmt.Sprint(v.Member), v.Seen
		must(0, f.SetSheetRow("Sheet1", fmt.Sprint("A", i+2), &cells))
		if v.Size != nil { // The library rounds a float to 15 digits, and Excel stores 17.
			must(0, f.SetCellDefault("Sheet1", fmt.Sprint("B", i+2), fmt.Sprint(*v.Size)))
		}
	}
	return must(f.WriteToBuffer()).Bytes()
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
		digestOf := func(name, path string) string {
			s := dataset.Source{Name: "csv", Path: path, Missing: dataset.MissingMean}
			s.Client, s.Columns, s.Decimal = "owner", map[string]string{"weights": "weight"}, dataset.DecimalPoint
			sum, err := s.Describe()
			if err != nil {
				r.Fatalf("%s: %v", name, err)
			}
			return sum.Digest
		}
		digest := func(name string, b []byte) string { return digestOf(name, saved(dir, "table", b)) }
		want, zipped := digest("CSV", asCSV(visits, ',', 0)), rapid.Bool().Draw(r, "gzip")
		for name, b := range map[string][]byte{
			"CSV with the header twice": asCSV(visits, ',', len(visits)/2),
			"TSV":                       asCSV(visits, '\t', 0),
			"JSON lines":                asJSONLines(visits),
			"JSON lines with NaN":       bytes.ReplaceAll(asJSONLines(visits), []byte("null"), []byte("NaN")),
			"JSON records":              must(json.Marshal(visits)),
			"JSON columns":              asJSONColumns(visits),
			"Parquet":                   columns.Bytes(),
			"workbook":                  asWorkbook(visits),
		} {
			if zipped {
				b = gzipped(b)
			}
			if got := digest(name, b); got != want {
				r.Errorf("%s has another digest than CSV", name)
			}
		}
		size := rapid.IntRange(3, 40).Draw(r, "part")
		for extension, encode := range map[string]func([]visit) []byte{"csv": func(part []visit) []byte { return asCSV(part, ',', 0) }, "parquet": asParquet} {
			folder := filepath.Join(dir, extension)
			must(0, errors.Join(os.RemoveAll(folder), os.Mkdir(folder, 0o700)))
			for i, part := range slices.Collect(slices.Chunk(visits, size)) {
				saved(folder, fmt.Sprintf("part.%d.%s", i, extension), encode(part))
			}
			if digestOf(extension, folder) != want {
				r.Errorf("a folder of %s parts has another digest than CSV", extension)
			}
		}
	})
}
