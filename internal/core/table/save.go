package table

import (
	"tributary/internal/core/snapshot"
	"tributary/layout"
)

// AppendSections appends the checkpoint sections of the newest version to parts, with the undo records of up to older
// earlier versions. chunk is the parameter range of the bucket's chunk. The sections share no memory with the bucket, and
// buckets that took the same updates give the same bytes.
func (b *Bucket) AppendSections(parts []snapshot.Section, chunk layout.Range, older int) []snapshot.Section {
	undos := b.latestUndos(older)
	oldest := b.version - uint64(len(undos))
	appendList := func(list, n int, row func(i int) (head, []float32)) {
		width := b.table.listWidth(list)
		size := recordSize(width)
		each := max(1, pieceBytes/size)
		pieces := max(1, (n+each-1)/each)
		for index := range pieces {
			lo, hi := index*each, min((index+1)*each, n)
			raw := make([]byte, pieceHeaderSize+(hi-lo)*size)
			appendPieceHeader(raw[:0], b.version, 1+len(undos), pieces, width)
			for i := lo; i < hi; i++ {
				h, values := row(i)
				putRecord(raw[pieceHeaderSize+(i-lo)*size:], h, values)
			}
			parts = append(parts, snapshot.Section{Name: Place{b.table.Name, list, index}.String(), Range: chunk, Raw: raw})
		}
	}
	rows := b.sorted(oldest)
	appendList(0, len(rows), func(i int) (head, []float32) {
		if i%batchLen == 0 {
			for _, row := range rows[i:min(i+batchLen, len(rows))] {
				b.fetched += b.rows.fetch(position(row.Index), b.rows.width)
			}
		}
		at := position(rows[i].Index)
		return head{rows[i].ID, b.rows.pushed(at, b.version)}, b.rows.values(at)
	})
	for back := 1; back <= len(undos); back++ {
		u, dim := &undos[len(undos)-back], b.table.Dim
		appendList(back, len(u.ids), func(i int) (head, []float32) {
			if u.last[i] == 0 || b.table.expired(u.last[i], oldest) { // Whether such a row had been freed must not show.
				return head{id: u.ids[i]}, nil
			}
			return head{u.ids[i], u.last[i]}, u.weights[i*dim : (i+1)*dim]
		})
	}
	return parts
}

func (b *Bucket) latestUndos(n int) []undo { return b.undos[max(0, len(b.undos)-n):] }

// SaveBytes returns about the size of the sections that [Bucket.AppendSections] would append, without visiting rows.
func (b *Bucket) SaveBytes(older int) int64 {
	n := pieceHeaderSize + int64(b.index.used)*int64(recordSize(b.rows.width))
	for _, u := range b.latestUndos(older) {
		n += pieceHeaderSize + int64(len(u.ids))*int64(recordSize(b.table.Dim))
	}
	return n
}
