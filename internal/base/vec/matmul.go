package vec

import (
	"fmt"
	"math"
)

// Matrix is a matrix of float32 or float64: element (i, j) is Data[i·Stride+j],
// or with Turned set Data[j·Stride+i].
type Matrix[T Float] struct {
	Rows, Cols int
	Stride     int
	Turned     bool
	Data       []T
}

// Rounding is how a sum of products is rounded.
type Rounding bool

// The ways to round. Fused is once for each product and its addition: faster,
// and what workers do with gradients. Twice is as in everything else here.
const (
	Twice Rounding = false
	Fused Rounding = true
)

const (
	tileRows  = 8
	tileCols  = 32
	tileDepth = 256 // of the inner index: a panel of B then stays in the nearest cache
	panelRows = 96  // of A: its panels stay in the second
)

// Multiplier adds products of matrices. The zero value is ready for use; it
// keeps its workspace from call to call and is not safe for concurrent use.
type Multiplier[T Float] struct {
	a, b []T
	edge [tileRows * tileCols]T
}

// Add does C ← C + A·B. C is not turned and overlaps neither A nor B. Every
// element is one chain of sums in ascending order of the inner index, whatever
// the shapes: the bits depend neither on the path nor on the other elements.
func (m *Multiplier[T]) Add(c, a, b Matrix[T], r Rounding) {
	if a.Rows != c.Rows || b.Cols != c.Cols || a.Cols != b.Rows || c.Turned {
		panic(fmt.Sprintf("vec: product of %d×%d and %d×%d into %d×%d", a.Rows, a.Cols, b.Rows, b.Cols, c.Rows, c.Cols))
	}
	for k := 0; k < a.Cols; k += tileDepth {
		depth := min(tileDepth, a.Cols-k)
		m.b = panels(m.b, b, k, 0, depth, b.Cols, tileCols)
		for i := 0; i < c.Rows; i += panelRows {
			rows := min(panelRows, c.Rows-i)
			m.a = panels(m.a, a.Transposed(), k, i, depth, rows, tileRows)
			for j := 0; j < c.Cols; j += tileCols {
				right := m.b[j*depth:]
				for p := 0; p < rows; p += tileRows {
					m.tile(c, i+p, j, m.a[p*depth:], right, depth, r)
				}
			}
		}
	}
}

// Transposed is the same memory as the transposed matrix.
func (x Matrix[T]) Transposed() Matrix[T] {
	x.Rows, x.Cols, x.Turned = x.Cols, x.Rows, !x.Turned
	return x
}

// tile adds a product of panels to the tile of c that begins at row i and
// column j.
func (m *Multiplier[T]) tile(c Matrix[T], i, j int, a, b []T, depth int, r Rounding) {
	at := i*c.Stride + j
	rows, cols := min(tileRows, c.Rows-i), min(tileCols, c.Cols-j)
	if rows == tileRows && cols == tileCols {
		addTile(c.Data[at:], c.Stride, a, b, depth, r)
		return
	}
	for i := range rows { // what lies beside it in edge is never read
		copy(m.edge[i*tileCols:], c.Data[at+i*c.Stride:][:cols])
	}
	addTile(m.edge[:], tileCols, a, b, depth, r)
	for i := range rows {
		copy(c.Data[at+i*c.Stride:][:cols], m.edge[i*tileCols:])
	}
}

// panels copies the part of x from row k and column j on to dst, which it
// returns grown: panels of width columns, one after the other, each row by row.
// The last panel is filled up with zeros.
func panels[T Float](dst []T, x Matrix[T], k, j, rows, cols, width int) []T {
	n := (cols + width - 1) / width * width * rows
	if cap(dst) < n {
		dst = make([]T, n)
	}
	dst = dst[:n]
	for at := 0; at < cols; at += width {
		panel, have := dst[at*rows:][:width*rows], min(width, cols-at)
		if have < width {
			clear(panel)
		}
		if x.Turned {
			turned(panel, width, x.Data[(j+at)*x.Stride+k:], x.Stride, have, rows)
			continue
		}
		for i := range rows {
			copy(panel[i*width:][:width], x.Data[(k+i)*x.Stride+j+at:][:have])
		}
	}
	return dst
}

// turned writes rows of n elements in src as columns of dst.
func turned[T Float](dst []T, dstStride int, src []T, srcStride, rows, n int) {
	done := 0
	for ; short[T]() && done+8 <= rows; done += 8 {
		whole := turn8(f32(dst[done:]), dstStride, f32(src[done*srcStride:]), srcStride, n)
		for i := done; i < done+8; i++ {
			for j := whole; j < n; j++ {
				dst[j*dstStride+i] = src[i*srcStride+j]
			}
		}
	}
	for i := done; i < rows; i++ {
		for j, v := range src[i*srcStride:][:n] {
			dst[j*dstStride+i] = v
		}
	}
}

// addTile does C ← C + A·B for a tile of C.
func addTile[T Float](c []T, stride int, a, b []T, depth int, r Rounding) {
	if short[T]() {
		if !addTile32(f32(c), stride, f32(a), f32(b), depth, r) {
			portableTile32(f32(c), stride, f32(a), f32(b), depth, r)
		}
		return
	}
	for i := range tileRows {
		row := c[i*stride:][:tileCols]
		for k := range depth {
			x, y := a[k*tileRows+i], b[k*tileCols:][:tileCols]
			for j := range row {
				if r == Fused {
					row[j] = T(math.FMA(float64(x), float64(y[j]), float64(row[j])))
				} else {
					row[j] += T(x * y[j])
				}
			}
		}
	}
}

func portableTile32(c []float32, stride int, a, b []float32, depth int, r Rounding) {
	for i := range tileRows {
		row := (*[tileCols]float32)(c[i*stride:])
		for k := range depth {
			x, y := a[k*tileRows+i], (*[tileCols]float32)(b[k*tileCols:])
			if r == Fused {
				for j := range row {
					row[j] = fusedMulAdd(x, y[j], row[j])
				}
				continue
			}
			for j := range row {
				row[j] += float32(x * y[j])
			}
		}
	}
}
