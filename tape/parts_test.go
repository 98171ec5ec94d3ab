package tape

import (
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

// A large matrix is divided among the processors. Each row must get the bits that it gets alone.
func TestLargeMatricesKeepTheBitsOfTheirRows(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	const rows = 7
	const cols = large/rows + 1
	gradient := func(data []float64) []float64 {
		x := new(Tape).Matrix(len(data)/cols, cols, data)
		return Grad(nil, x.Softmax().Mul(x).SumRows().SumCols(), x)[0].Data()
	}
	data, random := make([]float64, rows*cols), rand.New(rand.NewPCG(1, 2))
	for i := range data {
		data[i] = random.NormFloat64()
	}
	var want []float64
	for row := range slices.Chunk(data, cols) {
		want = append(want, gradient(row)...)
	}
	if !slices.EqualFunc(gradient(data), want, func(a, b float64) bool { return math.Float64bits(a) == math.Float64bits(b) }) {
		t.Error("the gradient differs from those of the single rows")
	}
}
