package table

import (
	"tributary/internal/core/snapshot"
	"tributary/layout"
)

// InitialSections passes add the checkpoint sections with which a bucket starts from n given rows, at version 0. chunk is
// the parameter range of the bucket's chunk. The rows count as pushed in the first update.
//
// row returns the id of row i, and the ids must ascend. It stores the row's weights at the start of values, and may
// replace the optimizer's initial state, which follows them.
func (t *Table) InitialSections(chunk layout.Range, n int, row func(i int, values []float32) (id int64, err error), add func(*snapshot.Section) error) error {
	values, size := make([]float32, t.width()), recordSize(t.width())
	each := max(1, pieceBytes/size)
	pieces := (n + each - 1) / each
	for index := range pieces {
		lo, hi := index*each, min((index+1)*each, n)
		raw := make([]byte, pieceHeaderSize+(hi-lo)*size)
		appendPieceHeader(raw[:0], 0, 1, pieces, t.width())
		for i := lo; i < hi; i++ {
			for j := range values[t.Dim:] {
				values[t.Dim+j] = float32(t.Rule.Spec().Slots[j/t.Dim].Init)
			}
			id, err := row(i, values)
			if err != nil {
				return err
			}
			putRecord(raw[pieceHeaderSize+(i-lo)*size:], head{id, 1}, values)
		}
		if err := add(&snapshot.Section{Name: Place{t.Name, 0, index}.String(), Range: chunk, Raw: raw}); err != nil {
			return err
		}
	}
	return nil
}
