package parquet

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress"
	"github.com/parquet-go/parquet-go/format"

	"tributary/internal/base/reading"
)

func TestTypesAndMetadata(t *testing.T) {
	s := source("testdata/typed.parquet")
	set := must(s.Load(1))
	zip, region := set.Schema.Columns[0], set.Schema.Columns[1]
	if !slices.Equal(zip.Levels, []string{"01067", "10115", "80331"}) || !slices.Equal(region.Levels, []string{"AS", "EU", "NA"}) ||
		!slices.Equal(set.Schema.Classes, []string{"no", "yes"}) || set.Summary.Examples != 22 || set.Summary.Columns[1].Missing != 6 {
		t.Errorf("got %+v\n%s", set.Schema, set.Summary.Line())
	}
	file := must(os.ReadFile(s.Path))
	rows := must(predicted(set.Schema, bytes.NewReader(file)))
	if want := []float32{1, 0, 0, 0, 1, 0, -1, 0, 1, 0, 0, 0, 1, 1}; !slices.Equal(rows[:len(want)], want) {
		t.Errorf("a model sees %v, want %v", rows[:len(want)], want)
	}

	// Release 0.2.0 printed this digest. Its jobs and models keep their reading.
	s.Rules = reading.Stored(2)
	old := must(s.Load(1))
	if !strings.HasPrefix(old.Digest, "ac0a97656bcecc09") {
		t.Errorf("the earlier reading has the digest %s", old.Digest)
	}
	if rows := must(predicted(old.Schema, bytes.NewReader(file))); rows[3] != 0 || rows[7] != 2 {
		t.Errorf("an earlier model sees %v, want the classes 0 and 2", rows[:8])
	}
}

func TestIndexIsNoFeature(t *testing.T) {
	s := source("testdata/pair-pandas.parquet")
	if sum := must(s.Describe()); sum.Columns[0].Name != "id" || sum.Columns[0].Kind != "left out" {
		t.Errorf("pandas: %s", sum.Line())
	}
	s.Rules = reading.Stored(2)
	text := source("testdata/pair-pandas-index.csv")
	text.Rules = s.Rules
	if got, want := must(s.Describe()), must(text.Describe()); got.Digest != want.Digest {
		t.Errorf("a stored job lost its feature: %s", got.Line())
	}
	type row struct {
		X     float64 `parquet:"x"`
		Class int32   `parquet:"class"`
		Index int64   `parquet:"__null_dask_index__"`
	}
	var b bytes.Buffer
	must(0, parquet.Write(&b, []row{{1, 0, 7}, {2, 1, 3}, {3, 0, 9}}))
	if sum := must(source(saved(t.TempDir(), b.Bytes())).Describe()); sum.Label != "class" || sum.Features != 1 {
		t.Errorf("Dask: %s", sum.Line())
	}
}

// hadoopLZ4 marks pages with the codec that Spark uses for lz4.
type hadoopLZ4 struct{ compress.Codec }

func (hadoopLZ4) CompressionCodec() format.CompressionCodec { return format.Lz4 }

func TestCodecIsNotCalledDamage(t *testing.T) {
	var b bytes.Buffer
	must(0, parquet.Write(&b, []struct{ X, Y int32 }{{1, 0}, {2, 1}}, parquet.Compression(hadoopLZ4{&parquet.Lz4Raw})))
	_, err := source(saved(t.TempDir(), b.Bytes())).Describe()
	if err == nil || !strings.Contains(err.Error(), "LZ4") || !strings.Contains(err.Error(), "snappy") || strings.Contains(err.Error(), "damaged") {
		t.Errorf("got %v", err)
	}
}
