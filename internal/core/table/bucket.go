package table

import (
	"slices"

	"tributary/internal/base/rng"
	"tributary/layout"
	"tributary/optim"
)

// Bucket holds the rows of one table that belong to one chunk. Its version is the number of updates that it has taken.
// What it returns depends only on those updates, never on when memory was freed or whether it was restored from a
// checkpoint. It is not safe for concurrent use.
type Bucket struct {
	table   *Table
	key     rng.Key
	tensor  optim.TensorState
	version uint64
	index   index
	rows    pages
	ages    ageList
	undos   []undo // of the latest updates, the oldest first
	keep    int    // limit on the number of undos
	fetched uint64 // see findAll
}

// undo holds the rows that one update changed, as they were before it.
type undo struct {
	ids     []int64  // ascending
	last    []uint64 // as [pages.last] returns it; 0 if the id had no row
	weights []float32
}

// NewBucket returns an empty bucket at version 0 for a job with the given seed. It keeps the given number of versions
// readable, including the newest.
func NewBucket(t *Table, seed uint64, versions int) *Bucket {
	info := &layout.Tensor{Name: t.Name, Shape: []int{1, t.Dim}, Len: t.Dim}
	return &Bucket{table: t, key: t.key(seed), tensor: optim.TensorState{Info: info}, rows: newPages(t), keep: max(versions, 1) - 1}
}

// Reset removes all rows and returns to version 0. The bucket keeps its memory for the rows that follow.
func (b *Bucket) Reset() {
	clear(b.index.entries)
	b.rows.reset()
	b.version, b.index.used, b.ages, b.undos = 0, 0, ageList{}, nil
}

// Table returns the description of the bucket's table.
func (b *Bucket) Table() *Table { return b.table }

// Version returns the newest version.
func (b *Bucket) Version() uint64 { return b.version }

// Oldest returns the oldest version that can be read.
func (b *Bucket) Oldest() uint64 { return b.version - uint64(len(b.undos)) }

// Has reports whether version v can be read.
func (b *Bucket) Has(v uint64) bool { return b.Oldest() <= v && v <= b.version }

// Rows returns the number of rows at the newest version. Expired rows do not count.
func (b *Bucket) Rows() int64 { return int64(b.index.used - b.ages.expired) }

// Bytes returns the memory that the rows at the newest version count against the job's limit.
func (b *Bucket) Bytes() int64 { return b.Rows() * b.table.RowBytes() }

// Read copies the weights that the ids have at version v to dst, one row after another. The ids may be in any order and
// may repeat. An id without a row reads as its initial row in training, and as zeros in evaluation. Unless found is
// nil, found[i] reports whether ids[i] has a row. Read changes nothing, and panics unless [Bucket.Has] v.
func (b *Bucket) Read(v uint64, ids []int64, dst []float32, evaluation bool, found []bool) {
	if !b.Has(v) {
		panic("table: read of a version that the bucket does not have")
	}
	dim, undos := b.table.Dim, b.undos[v-b.Oldest():]
	var positions [batchLen]position
	for i, id := range ids {
		if i%batchLen == 0 {
			b.findAll(ids[i:min(i+batchLen, len(ids))], positions[:], dim)
		}
		last, weights := b.before(undos, id, positions[i%batchLen])
		exists := last != 0 && !b.table.expired(last, v)
		switch row := dst[i*dim : (i+1)*dim]; {
		case exists:
			copy(row, weights)
		case evaluation:
			clear(row)
		default:
			b.table.initRow(b.key, id, row)
		}
		if found != nil {
			found[i] = exists
		}
	}
}

// before returns the last push and the weights of id before the updates of undos. at is its position now.
func (b *Bucket) before(undos []undo, id int64, at position) (last uint64, weights []float32) {
	for i := range undos {
		u := &undos[i]
		if j, changed := slices.BinarySearch(u.ids, id); changed {
			return u.last[j], u.weights[j*b.table.Dim:]
		}
	}
	if at == none {
		return 0, nil
	}
	return b.rows.last(at), b.rows.values(at)
}

// add creates the row of an id that has none. The caller sets its values and its age.
func (b *Bucket) add(id int64) position {
	at := b.rows.allocate()
	*b.rows.id(at) = id
	b.index.insert(id, at)
	return at
}

// IDs returns the ids that have a row at the newest version, in ascending order.
func (b *Bucket) IDs() []int64 {
	ids := make([]int64, 0, b.Rows())
	for _, row := range b.sorted(b.version) {
		ids = append(ids, row.ID)
	}
	return ids
}

// sorted returns the stored rows that had not expired at version v, in ascending order of their ids. The index of
// each is its position.
func (b *Bucket) sorted(v uint64) []Keyed {
	rows := make([]Keyed, 0, b.index.used)
	for at := b.rows.end; at != none; at-- {
		if last := b.rows.last(at); last != 0 && !b.table.expired(last, v) {
			rows = append(rows, Keyed{*b.rows.id(at), uint32(at)})
		}
	}
	Sort(rows, make([]Keyed, len(rows)))
	return rows
}
