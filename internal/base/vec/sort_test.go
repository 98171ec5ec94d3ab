package vec

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSortColumns(t *testing.T) {
	for _, p := range append(assembly(t), Portable) {
		t.Run(p.String(), func(t *testing.T) {
			force(t, p)
			r := rand.New(rand.NewPCG(1, 3))
			for m := range 40 {
				rows := make([][]float32, m)
				want := make([][]float32, 37) // columns
				for i := range rows {
					rows[i] = make([]float32, len(want))
					for j := range want {
						rows[i][j] = float32(r.IntN(9)) - 4 + float32(r.IntN(2))*r.Float32()
						want[j] = append(want[j], rows[i][j])
					}
				}
				SortColumns(rows)
				for j := range want {
					slices.Sort(want[j])
					for i := range rows {
						if rows[i][j] != want[j][i] {
							t.Fatalf("%d rows, column %d: row %d is %v, want %v", m, j, i, rows[i][j], want[j][i])
						}
					}
				}
			}
		})
	}
}

func BenchmarkSortColumns(b *testing.B) {
	rows := randomRows(rand.New(rand.NewPCG(1, 3)), 8, 512, 1000)
	in := randomRows(rand.New(rand.NewPCG(1, 4)), 8, 512, 1000)
	for _, p := range []Path{best(), Portable} {
		b.Run(p.String(), func(b *testing.B) {
			force(b, p)
			b.SetBytes(8 * 512 * 4)
			for b.Loop() {
				for i := range rows {
					copy(rows[i], in[i])
				}
				SortColumns(rows)
			}
		})
	}
}
