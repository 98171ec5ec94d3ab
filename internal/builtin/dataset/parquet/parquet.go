// Package parquet lets package dataset read Parquet files. A program imports it for that effect:
//
//	import _ "tributary/internal/builtin/dataset/parquet"
//
// It is a package of its own so that servers and Go clients do not link the library, github.com/parquet-go/parquet-go.
package parquet

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/parquet-go/parquet-go"

	"tributary/internal/builtin/dataset"
)

func init() { dataset.RegisterParquet(open) }

// A batch has at most batchRows rows and about batchCells cells, so that it stays in the processor's cache.
const (
	batchRows  = 1024
	batchCells = 1 << 15
)

// reader reads the rows of a Parquet file in batches, one row group after another.
type reader struct {
	groups  []parquet.RowGroup // The row groups that have not been started.
	left    int64              // The rows of the current group that have not been read.
	names   []string
	notes   []string
	types   []dataset.ColumnType
	columns []*column // A column of lists or records is nil.
	batch   []dataset.Cells
	values  []parquet.Value
}

func open(file io.ReaderAt, size int64) (_ dataset.ColumnReader, err error) {
	defer refuseDamaged(&err)
	if err := checkFooter(file, size); err != nil {
		return nil, err
	}
	f, err := parquet.OpenFile(file, size, parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return nil, damaged(err)
	}
	r, frame := &reader{groups: f.RowGroups()}, frameOf(f)
	var used []int
	classes := classLabels(f)
	for _, c := range r.arrange(f.Root().Columns(), frame) {
		var decoder *column
		if c.Leaf() && !c.Repeated() {
			decoder = newColumn(c, f, frame != nil)
		}
		if decoder != nil {
			used = append(used, c.Index())
		}
		r.names, r.columns = append(r.names, c.Name()), append(r.columns, decoder)
		r.types = append(r.types, typeOf(c.Name(), decoder, frame, classes[c.Name()]))
	}
	if err := checkCodecs(f, used); err != nil {
		return nil, err
	}
	if err := checkSizes(f, file, len(r.names), used); err != nil {
		return nil, err
	}
	r.batch = make([]dataset.Cells, len(r.names))
	r.values = make([]parquet.Value, min(batchRows, max(16, batchCells/max(1, len(r.names)))))
	return r, nil
}

// arrange puts the columns in the order of the frame's CSV file. Parquet has the index last, where the label is expected. An index with
// a name comes first instead, and one without a name is left out.
func (r *reader) arrange(all []*parquet.Column, frame *frame) []*parquet.Column {
	var index, others []*parquet.Column
	for _, c := range all {
		switch {
		case strings.HasPrefix(c.Name(), "__index_level_"):
			r.notes = append(r.notes, c.Name()+" is left out: it is the index of a data frame")
		case frame.hasIndex(c.Name()):
			index = append(index, c)
		default:
			others = append(others, c)
		}
	}
	return append(index, others...)
}

func (r *reader) Names() []string { return r.names }
func (r *reader) Notes() []string { return r.notes }

// Types returns what the file declares about each column.
func (r *reader) Types() []dataset.ColumnType { return r.types }

func (r *reader) Next() (rows int, _ []dataset.Cells, err error) {
	defer refuseDamaged(&err)
	for r.left == 0 {
		if err := r.Close(); err != nil {
			return 0, nil, damaged(err)
		}
		if len(r.groups) == 0 {
			return 0, nil, io.EOF
		}
		chunks := r.groups[0].ColumnChunks()
		for _, c := range r.columns {
			if c != nil {
				c.pages = chunks[c.index].Pages()
			}
		}
		r.left, r.groups = r.groups[0].NumRows(), r.groups[1:]
	}
	rows = int(min(r.left, int64(len(r.values))))
	r.left -= int64(rows)
	for i, c := range r.columns {
		if c == nil {
			continue
		}
		if r.batch[i], err = c.read(r.values[:rows]); err != nil {
			return 0, nil, damaged(fmt.Errorf("column %q: %w", r.names[i], err))
		}
	}
	return rows, r.batch, nil
}

// Close releases the pages of the current row group.
func (r *reader) Close() (err error) {
	for _, c := range r.columns {
		if c != nil {
			err = errors.Join(err, c.close())
		}
	}
	return err
}

// damaged does not wrap its cause, which may be io.EOF and would then pass for the end of the data frame.
func damaged(cause any) error {
	return fmt.Errorf("is a Parquet file that is damaged, or uses a feature that is not supported (%v): download or write it again", cause)
}

// refuseDamaged turns a panic into an error. The library panics on some damaged files.
func refuseDamaged(err *error) {
	if cause := recover(); cause != nil {
		*err = damaged(cause)
	}
}
