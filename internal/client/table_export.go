package client

import (
	"context"
	"encoding/binary"
	"io"
	"math"

	"tributary/comm/wire"
	"tributary/job/plan"
)

// ExportTables reads all embedding tables of a finished or stopped job, with about 1 MiB per shard in memory at a time.
// It calls begin with the number of rows of each table. To the writer that begin returns, it writes the ascending ids of
// every table as little-endian int64, and then the weights of every table's rows as float32. progress is as in
// [Reader.Export].
//
// ExportTables returns the recovery generation that it has read. Parameters belong to these rows if their
// [Snapshot.Timeline] is the same.
func (r Reader) ExportTables(ctx context.Context, p *plan.Pipeline, begin func(rows []int64) (io.Writer, error), progress func(Progress)) (timeline uint64, err error) {
	err = r.readTables(ctx, p, progress, func(t *tableReader) error {
		if err := t.untilEnded(); err != nil {
			return err
		}
		timeline = t.timeline
		rows, err := t.countRows()
		if err != nil {
			return err
		}
		w, err := begin(rows)
		if err != nil {
			return err
		}
		return t.writeTables(w, rows)
	})
	return timeline, err
}

// countRows returns the number of rows of each table.
func (t *tableReader) countRows() ([]int64, error) {
	rows := make([]int64, len(t.pipe.Tables()))
	for table := range rows {
		for k := range t.shards() {
			s := scan{next: math.MaxUint64} // A page beyond the last row has only the count.
			if err := t.nextPage(&s, table, k); err != nil {
				return nil, err
			}
			rows[table] += int64(s.total)
		}
	}
	return rows, nil
}

// writeTables writes the ids of all tables to w, and then their weights. Table i has rows[i] rows.
func (t *tableReader) writeTables(w io.Writer, rows []int64) error {
	var written Progress
	for i, n := range rows {
		written.Total += n * int64(8+4*t.pipe.Tables()[i].Dim)
	}
	var encoded []byte
	for _, idsOnly := range []bool{true, false} {
		for table := range rows {
			scans, _, err := t.beginScans(table, idsOnly)
			if err != nil {
				return err
			}
			err = t.merge(scans, table, func(ids []int64, weights []float32) error {
				batch := wire.Bytes32(weights)
				if idsOnly {
					encoded, _ = binary.Append(encoded[:0], binary.LittleEndian, ids) // It cannot fail for this type.
					batch = encoded
				}
				n, err := w.Write(batch)
				written.Done += int64(n)
				t.progress(written)
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
