package snapshot

import (
	"strings"
	"sync"
)

// pooledLen is the number of values from which the memory of a section is reused.
const pooledLen = 1 << 14

// floats holds the memory of recycled sections, as *[]float32.
var floats sync.Pool

// Floats returns memory for n values of a section, with any contents. Without reuse, saving or loading a checkpoint
// would produce as much garbage as the checkpoint has bytes.
func Floats(n int) []float32 {
	if n >= pooledLen {
		if x, ok := floats.Get().(*[]float32); ok && n <= cap(*x) && cap(*x) < 2*n {
			return (*x)[:n]
		}
	}
	return make([]float32, n)
}

// Recycle lets [Floats] reuse the memory of the sections that hold parameters or element-wise optimizer state. Nothing
// may use the values of those sections afterwards.
func Recycle(sections []Section) {
	for _, s := range sections {
		if x := s.F32; len(x) >= pooledLen && (strings.HasPrefix(s.Name, "params") || strings.HasPrefix(s.Name, "slot/")) {
			floats.Put(&x)
		}
	}
}
