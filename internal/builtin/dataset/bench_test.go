package dataset

import (
	"fmt"
	"testing"
)

func BenchmarkCSV(b *testing.B) {
	text := table(20000, "", func(i int) string {
		row := ""
		for j := range 20 {
			row += fmt.Sprintf("%.4f,", float64(i*(j+1)%9973)/997)
		}
		return row + []string{"no", "yes"}[i%2]
	})
	s := Source{Name: "csv", Path: write(b, b.TempDir(), "data.csv", []byte(text))}
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		if _, err := s.Describe(); err != nil {
			b.Fatal(err)
		}
	}
}
