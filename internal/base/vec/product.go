package vec

import "math"

// The blocking of large products. A panel of B (largeDepth × tileCols) stays in the first cache, and a block of A
// (largeBlock × largeDepth) in the second.
const (
	largeRows   = 12
	largeDepth  = 256
	largeBlock  = 16 * largeRows
	largeStride = 272 // between the rows of a block of A, which thus fall into different sets of the cache
)

// LargeMultiplier multiplies large row-major matrices without gaps. Every element of a result is one chain of fused
// multiplications and additions in ascending order of the inner index, so all paths give the same bits.
//
// The zero value is ready for use. It keeps its workspace between calls and is not safe for concurrent use. A result
// must not overlap an operand.
type LargeMultiplier[T Float] struct {
	a, b []T
	edge [largeRows * tileCols]T
}

// Product stores a·b in c, where a is rows × inner and b is inner × cols.
func (m *LargeMultiplier[T]) Product(c, a, b []T, rows, inner, cols int) {
	m.multiply(c, a, Matrix[T]{Rows: inner, Cols: cols, Stride: cols, Data: b}, rows, false)
}

// Symmetric stores x·xᵀ in c, where x is rows × inner. It computes the upper triangle and copies it to the lower one,
// which gives the bits of the full product.
func (m *LargeMultiplier[T]) Symmetric(c, x []T, rows, inner int) {
	m.multiply(c, x, Matrix[T]{Rows: inner, Cols: rows, Stride: inner, Turned: true, Data: x}, rows, true)
	for lo := 0; lo < rows; lo += 8 {
		hi := min(lo+8, rows)
		if hi < rows {
			turned(c[hi*rows+lo:], rows, c[lo*rows+hi:], rows, hi-lo, rows-hi)
		}
		for i := lo; i < hi; i++ {
			for j := lo; j < i; j++ {
				c[i*rows+j] = c[j*rows+i]
			}
		}
	}
}

// Transpose stores the transpose of x, which is rows × cols, in dst.
func Transpose[T Float](dst, x []T, rows, cols int) {
	const block = 16 // fills a cache line of dst, and few enough of them to stay in the cache
	for j := 0; j < cols; j += block {
		turned(dst[j*rows:], rows, x[j:], cols, rows, min(block, cols-j))
	}
}

// multiply stores a·b in c. If upper is set, it skips the tiles below the diagonal.
func (m *LargeMultiplier[T]) multiply(c, a []T, b Matrix[T], rows int, upper bool) {
	inner, cols := b.Rows, b.Cols
	if inner == 0 {
		clear(c[:rows*cols])
	}
	if need := (min(rows, largeBlock) + largeRows) * largeStride; len(m.a) < need {
		m.a = make([]T, need)
	}
	for k := 0; k < inner; k += largeDepth {
		depth := min(largeDepth, inner-k)
		m.b = panels(m.b, b, k, 0, depth, cols, tileCols)
		for top := 0; top < rows; top += largeBlock {
			bottom := min(top+largeBlock, rows)
			for i := top; i < bottom; i++ {
				copy(m.a[(i-top)*largeStride:], a[i*inner+k:][:depth])
			}
			for j := 0; j < cols; j += tileCols {
				for i := top; i < bottom && (!upper || i < j+tileCols); i += largeRows {
					m.tile(c[i*cols+j:], cols, min(largeRows, rows-i), min(tileCols, cols-j), m.a[(i-top)*largeStride:], m.b[j*depth:], depth, k > 0)
				}
			}
		}
	}
}

// tile computes rows × cols elements of c, and continues their sums if more is set.
func (m *LargeMultiplier[T]) tile(c []T, stride, rows, cols int, a, b []T, depth int, more bool) {
	switch {
	case !short[T]() || active == Portable:
		portableLargeTile(c, stride, rows, cols, a, b, depth, more)
	case rows == largeRows && cols == tileCols:
		largeTile(f32(c), stride, f32(a), f32(b), depth, more)
	default:
		for i := range rows {
			copy(m.edge[i*tileCols:], c[i*stride:][:cols])
		}
		largeTile(f32(m.edge[:]), tileCols, f32(a), f32(b), depth, more)
		for i := range rows {
			copy(c[i*stride:][:cols], m.edge[i*tileCols:])
		}
	}
}

func portableLargeTile[T Float](c []T, stride, rows, cols int, a, b []T, depth int, more bool) {
	for i := range rows {
		row := c[i*stride:][:cols]
		if !more {
			clear(row)
		}
		for k, x := range a[i*largeStride:][:depth] {
			for j, y := range b[k*tileCols:][:cols] {
				if short[T]() {
					row[j] = T(fusedMulAdd(float32(x), float32(y), float32(row[j])))
				} else {
					row[j] = T(math.FMA(float64(x), float64(y), float64(row[j])))
				}
			}
		}
	}
}
