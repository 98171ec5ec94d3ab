package vec

import (
	"math/rand/v2"
	"testing"
)

func testLargeProducts[T Float](t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	random := func(rows, cols int) Matrix[T] {
		x := Matrix[T]{Rows: rows, Cols: cols, Stride: cols, Data: make([]T, rows*cols)}
		for i := range x.Data {
			x.Data[i] = T(r.NormFloat64())
		}
		return x
	}
	check := func(name string, c, a, b Matrix[T]) {
		for i, v := range c.Data {
			if want := element(0, a, b, i/c.Cols, i%c.Cols, Fused); v != want {
				t.Fatalf("%s of %d×%d and %d×%d: element (%d, %d) is %v, want %v", name, a.Rows, a.Cols, b.Rows, b.Cols, i/c.Cols, i%c.Cols, v, want)
			}
		}
	}
	var m LargeMultiplier[T]
	for _, s := range [][3]int{{1, 1, 1}, {12, 4, 32}, {11, 3, 31}, {13, largeDepth + 7, 33}, {largeBlock + 5, 9, 70}, {40, 2 * largeDepth, 8}, {3, 0, 4}} {
		a, b, c := random(s[0], s[1]), random(s[1], s[2]), random(s[0], s[2])
		m.Product(c.Data, a.Data, b.Data, s[0], s[1], s[2])
		check("product", c, a, b)

		c = random(s[0], s[0])
		m.Symmetric(c.Data, a.Data, s[0], s[1])
		check("symmetric product", c, a, a.Transposed())

		c = random(s[1], s[0])
		Transpose(c.Data, a.Data, s[0], s[1])
		for i, v := range c.Data {
			if want := a.Data[i%s[0]*s[1]+i/s[0]]; v != want {
				t.Fatalf("transpose of %d×%d: element %d is %v, want %v", s[0], s[1], i, v, want)
			}
		}
	}
}

func TestLargeMultiplier(t *testing.T) {
	for _, p := range paths(t) {
		t.Run(p.String(), func(t *testing.T) {
			force(t, p)
			testLargeProducts[float32](t)
		})
	}
	t.Run("float64", testLargeProducts[float64])
}
