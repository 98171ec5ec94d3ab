package parquet

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"tributary/internal/builtin/dataset"
)

// Whole seconds pass as numbers, and other dates as text. Both must give what the same frame gives as CSV.
func TestStoredDatesAreReadLikeTheirText(t *testing.T) {
	type row struct {
		At    *int64  `parquet:"at,optional,timestamp(millisecond)"`
		Day   int32   `parquet:"day,date"`
		Rare  int32   `parquet:"rare,date"`
		Level float64 `parquet:"level"`
		Label int64   `parquet:"label"`
	}
	random, text := rand.New(rand.NewPCG(1, 2)), bytes.NewBufferString("at,day,rare,level,label\n")
	rows := make([]row, 3*batchRows)
	for i := range rows {
		r, at := &rows[i], ""
		*r = row{Day: random.Int32N(40_000) - 20_000, Rare: random.Int32N(3), Level: float64(random.IntN(70)), Label: random.Int64N(3)}
		if milliseconds := 1000 * (random.Int64N(4e9) - 2e9); i%17 != 0 {
			if i == batchRows+5 {
				milliseconds += 250
			}
			r.At, at = &milliseconds, time.UnixMilli(milliseconds).UTC().Format(time.RFC3339Nano)
		}
		day := func(n int32) string { return time.Unix(86400*int64(n), 0).UTC().Format(time.DateOnly) }
		fmt.Fprintf(text, "%s,%s,%s,%v,%d\n", at, day(r.Day), day(r.Rare), r.Level, r.Label)
	}
	var file bytes.Buffer
	must(0, parquet.Write(&file, rows))
	for name, change := range map[string]func(*dataset.Source){
		"features": func(*dataset.Source) {},
		"words":    func(s *dataset.Source) { s.Words = []string{"rare"} },
		"label":    func(s *dataset.Source) { s.Label = "rare" },
	} {
		describe := func(b []byte) dataset.Summary {
			s := source(saved(t.TempDir(), b))
			change(&s)
			return *must(s.Load(1)).Summary
		}
		if got, want := describe(file.Bytes()), describe(text.Bytes()); got.Digest != want.Digest {
			t.Errorf("%s: got %s, want %s", name, got.Line(), want.Line())
		}
	}
}
