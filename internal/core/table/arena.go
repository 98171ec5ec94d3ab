package table

// Arena provides the memory for the weights and optimizer state of the buckets of one shard. It divides large blocks
// into pages, so that rows can lie outside the Go heap and in huge pages. It is not safe for concurrent use.
type Arena struct {
	alloc func(n int) []float32
	rest  []float32 // of the latest block
}

// blockLen is the number of values in a block.
const blockLen = 4 << 20

// NewArena returns an arena that gets its blocks from alloc. They must stay valid as long as its buckets are used.
func NewArena(alloc func(n int) []float32) *Arena { return &Arena{alloc: alloc} }

// NewBucket is like the function [NewBucket]. The bucket takes all but its first page from the arena.
func (a *Arena) NewBucket(t *Table, seed uint64, versions int) *Bucket {
	b := NewBucket(t, seed, versions)
	b.rows.arena = a
	return b
}

// take returns memory for n values, from the heap if a is nil.
func (a *Arena) take(n int) []float32 {
	if a == nil {
		return make([]float32, n)
	}
	if len(a.rest) < n {
		a.rest = a.alloc(max(n, blockLen))
	}
	page := a.rest[:n:n]
	a.rest = a.rest[n:]
	return page
}
