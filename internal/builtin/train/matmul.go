package train

import (
	"sync"

	"tributary/internal/base/vec"
)

// matrix returns data as a dense, row-major matrix of rows×cols.
func matrix(data []float32, rows, cols int) vec.Matrix[float32] {
	return vec.Matrix[float32]{Rows: rows, Cols: cols, Stride: cols, Data: data}
}

// multipliers is a pool of workspaces for matrix products.
var multipliers = sync.Pool{New: func() any { return new(vec.Multiplier[float32]) }}

// addMul computes C ← C + A·B on the calling goroutine. The rounding of each element of A·B depends only on its row of
// A and its column of B, not on the rest of the matrices.
func addMul(c, a, b vec.Matrix[float32]) {
	m := multipliers.Get().(*vec.Multiplier[float32])
	defer multipliers.Put(m)
	m.Add(c, a, b, vec.Fused)
}
