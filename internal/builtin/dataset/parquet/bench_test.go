package parquet

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
)

// customer is a row of the benchmark's data frame.
type customer struct {
	A, B, C, D, E, F, G, H, I, J, K, L, M, N, O, P float64
	Age                                            int64
	Town                                           string `parquet:",dict"`
	Member                                         bool
	Class                                          string `parquet:",dict"`
}

// writeCustomers writes one data frame as CSV of about the given size and as Parquet. It repeats one block of rows, which is a row group.
func writeCustomers(csvPath, parquetPath string, size int) (rows int) {
	rng, block, text := rand.New(rand.NewPCG(1, 2)), make([]customer, 100_000), []byte(nil)
	for i := range block {
		c := &block[i]
		for _, x := range []*float64{&c.A, &c.B, &c.C, &c.D, &c.E, &c.F, &c.G, &c.H, &c.I, &c.J, &c.K, &c.L, &c.M, &c.N, &c.O, &c.P} {
			*x = float64(rng.IntN(2_000_000)-1_000_000) / 1e4
			text = append(strconv.AppendFloat(text, *x, 'f', -1, 64), ',')
		}
		c.Age, c.Town, c.Member, c.Class = 18+rng.Int64N(50), []string{"Ash", "Birch", "Cedar"}[rng.IntN(3)], rng.IntN(2) == 0, []string{"no", "yes"}[i%2]
		text = fmt.Appendf(text, "%d,%s,%t,%s\n", c.Age, c.Town, c.Member, c.Class)
	}
	lines, columns := must(os.Create(csvPath)), must(os.Create(parquetPath))
	buffered := bufio.NewWriter(columns)
	w := parquet.NewGenericWriter[customer](buffered, parquet.Compression(&parquet.Snappy), parquet.MaxRowsPerRowGroup(int64(len(block))))
	must(io.WriteString(lines, "A,B,C,D,E,F,G,H,I,J,K,L,M,N,O,P,Age,Town,Member,Class\n"))
	for written := 0; written < size; rows += len(block) {
		written += must(lines.Write(text))
		must(w.Write(block))
	}
	must(0, cmp.Or(w.Close(), buffered.Flush(), columns.Close(), lines.Close()))
	return rows
}

// BenchmarkLongTables times `data FILE` of the program TRIBUTARY_PS on one data frame as CSV and as Parquet, and of the program
// TRIBUTARY_BASELINE, an earlier release, on the CSV file. The runs are interleaved, and their digests must agree. TRIBUTARY_MB is the size
// of the CSV file, 1000 by default.
func BenchmarkLongTables(b *testing.B) {
	program, baseline := os.Getenv("TRIBUTARY_PS"), os.Getenv("TRIBUTARY_BASELINE")
	if program == "" || baseline == "" {
		b.Skip("NOT RUN: set TRIBUTARY_PS and TRIBUTARY_BASELINE to the absolute paths of two programs")
	}
	csvPath, parquetPath := filepath.Join(b.TempDir(), "table.csv"), filepath.Join(b.TempDir(), "table.parquet")
	rows := writeCustomers(csvPath, parquetPath, must(strconv.Atoi(cmp.Or(os.Getenv("TRIBUTARY_MB"), "1000")))*1e6)
	var seconds [3][]float64
	digest := ""
	for b.Loop() {
		for i, run := range [][2]string{{baseline, csvPath}, {program, csvPath}, {program, parquetPath}} {
			start := time.Now()
			_, out, _ := bytes.Cut(must(exec.Command(run[0], "data", "--json", run[1]).Output()), []byte(`"digest":`))
			seconds[i] = append(seconds[i], time.Since(start).Seconds())
			if digest = cmp.Or(digest, string(out)); digest != string(out) {
				b.Fatalf("%s reads %s with the digest %s, want %s", run[0], run[1], out, digest)
			}
		}
	}
	median := func(i int) float64 { return slices.Sorted(slices.Values(seconds[i]))[len(seconds[i])/2] }
	b.ReportMetric(float64(rows)/median(1), "csv-rows/s")
	b.ReportMetric(median(0)/median(1), "csv/baseline")
	b.ReportMetric(median(1)/median(2), "parquet/csv")
}
