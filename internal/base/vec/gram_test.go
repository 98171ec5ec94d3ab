package vec

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

func randomRows(r *rand.Rand, m, n, oneOf int) [][]float32 {
	rows := make([][]float32, m)
	for i := range rows {
		rows[i] = make([]float32, n)
		for k := range rows[i] {
			for rows[i][k] = number(r, oneOf); !finite32(bytes32(rows[i][k])); {
				rows[i][k] = number(r, oneOf)
			}
		}
	}
	return rows
}

// Every sum is what its definition says, on every path, whatever rows and
// elements there are.
func TestGram(t *testing.T) {
	for _, p := range append(assembly(t), Portable) {
		t.Run(p.String(), func(t *testing.T) {
			force(t, p)
			r := rand.New(rand.NewPCG(7, uint64(p)))
			for m := range 11 {
				for _, n := range []int{0, 1, 7, 8, 15, 16, 17, 40, 100 + r.IntN(100), block + 9} {
					if n > block && m != 5 {
						continue
					}
					checkPairs(t, randomRows(r, m, n, 7))
				}
			}
		})
	}
}

func checkPairs(t *testing.T, rows [][]float32) {
	t.Helper()
	m := len(rows)
	gram, apart := make([]float64, Pairs(m)), make([]float64, Pairs(m))
	for k := range gram {
		gram[k], apart[k] = float64(k), float64(-k)
	}
	Gram(gram, rows)
	Distances(apart, rows)
	k := 0
	for i := range rows {
		for j := range i + 1 {
			var dot, distance [Lanes]float64
			for e, x := range rows[i] {
				d := float64(x)
				if i != j {
					d -= float64(rows[j][e])
				}
				dot[e%Lanes] += float64(x) * float64(rows[j][e])
				distance[e%Lanes] += float64(d * d)
			}
			if want := float64(k) + fold(&dot); math.Float64bits(gram[k]) != math.Float64bits(want) {
				t.Fatalf("%d×%d: Gram (%d, %d) is %g, want %g", m, len(rows[0]), i, j, gram[k], want)
			}
			if Dot(rows[i], rows[j]) != fold(&dot) {
				t.Fatalf("Dot differs from its definition")
			}
			if want := float64(-k) + fold(&distance); math.Float64bits(apart[k]) != math.Float64bits(want) {
				t.Fatalf("%d×%d: distance (%d, %d) is %g, want %g", m, len(rows[0]), i, j, apart[k], want)
			}
			k++
		}
	}
}

func TestGramPanics(t *testing.T) {
	for _, rows := range [][][]float32{{{1, 2}, {1}}, {{1}, {1, 2}}} {
		func() {
			defer func() {
				if recover() == nil {
					t.Error("rows of different lengths: no panic")
				}
			}()
			Gram(make([]float64, 3), rows)
		}()
	}
	rows, sums := randomRows(rand.New(rand.NewPCG(1, 2)), 5, 100, 9), make([]float64, 15)
	if a := testing.AllocsPerRun(10, func() { Gram(sums, rows); Distances(sums, rows) }); a != 0 {
		t.Errorf("%v allocations", a)
	}
}

// plainGram is the loop that one writes first: the same sums in the same lanes.
func plainGram(sums []float64, rows [][]float32) {
	k := 0
	for i, x := range rows {
		for _, y := range rows[:i+1] {
			var lane [Lanes]float64
			for e, v := range x {
				lane[e%Lanes] += float64(v) * float64(y[e])
			}
			sums[k] += fold(&lane)
			k++
		}
	}
}

// The Gram pass over spans of 4096 elements, as shards make it, beside a plain
// loop, the portable path, and reading the rows once.
func BenchmarkGram(b *testing.B) {
	for _, m := range []int{8, 16, 64} {
		const span = 4096
		n := 16 << 20 / m * 8 // 512 MB
		if m > 8 {
			n = span * 16
		}
		rows := make([][]float32, m)
		for i := range rows {
			rows[i] = make([]float32, n)
			for k := range rows[i] {
				rows[i][k] = float32(k%17) - 8
			}
		}
		sums, part := make([]float64, Pairs(m)), make([][]float32, m)
		run := func(name string, p Path, f func(sums []float64, rows [][]float32)) {
			b.Run(fmt.Sprintf("m=%d/%s", m, name), func(b *testing.B) {
				force(b, p)
				b.SetBytes(int64(4 * m * n))
				for b.Loop() {
					for at := 0; at < n; at += span {
						for i, x := range rows {
							part[i] = x[at:min(at+span, n)]
						}
						f(sums, part)
					}
				}
			})
		}
		run("read", best(), func(_ []float64, rows [][]float32) {
			for _, x := range rows {
				sums[0] += Sum(x)
			}
		})
		run("plain", Portable, plainGram)
		for _, p := range append(assembly(b), Portable) {
			run("gram/"+p.String(), p, Gram[float32])
			run("distances/"+p.String(), p, Distances[float32])
		}
	}
}
