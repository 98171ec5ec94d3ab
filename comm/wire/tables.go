package wire

import (
	"fmt"
	"slices"
)

// MaxRowsBytes limits the payload of a lookup or its answer. Every job takes that many bytes of rows in a push to one
// chunk, and more if its memory budget allows.
const MaxRowsBytes = 1 << 20

// TableRows is the part of a payload that belongs to one embedding table. A payload is a sequence of parts, and may be
// empty. A part is encoded as the table's index and the number of ids (both uint32), the ids, the values row by row,
// and zeros up to a multiple of eight bytes.
type TableRows struct {
	Table  int // index among the job's tables
	IDs    []int64
	Values []float32 // empty in a request
}

// TableRowsBytes returns the encoded size of a part with the given numbers of ids and values.
func TableRowsBytes(ids, values int) int { return 8 + 8*ids + 4*(values+values%2) }

// Append appends the encoding of r to dst.
func (r *TableRows) Append(dst []byte) []byte {
	dst = slices.Grow(dst, TableRowsBytes(len(r.IDs), len(r.Values)))
	dst = le.AppendUint32(le.AppendUint32(dst, uint32(r.Table)), uint32(len(r.IDs)))
	for _, id := range r.IDs {
		dst = le.AppendUint64(dst, uint64(id))
	}
	if dst = append(dst, Bytes32(r.Values)...); len(r.Values)%2 != 0 {
		dst = le.AppendUint32(dst, 0)
	}
	return dst
}

// DecodeTableRows appends the parts of payload to dst. widths holds, for each table of the job, the number of values
// that go with an id. The parts refer to payload's memory where that is possible. DecodeTableRows never panics, and
// allocates at most a small multiple of len(payload).
func DecodeTableRows(dst []TableRows, payload []byte, widths []int) ([]TableRows, error) {
	for len(payload) > 0 {
		if len(payload) < 8 {
			return nil, fmt.Errorf("%d bytes follow the last row", len(payload))
		}
		table, n := uint64(le.Uint32(payload)), uint64(le.Uint32(payload[4:]))
		if table >= uint64(len(widths)) {
			return nil, fmt.Errorf("table number %d, but the job has %d tables", table, len(widths))
		}
		values := n * uint64(widths[table])
		if n == 0 || 8+8*n+4*(values+values%2) > uint64(len(payload)) {
			return nil, fmt.Errorf("%d ids with %d values each in %d bytes", n, widths[table], len(payload)-8)
		}
		dst = append(dst, TableRows{int(table), viewInt64s(payload[8 : 8+8*n]), ViewFloat32s(payload[8+8*n:][:4*values])})
		payload = payload[TableRowsBytes(int(n), int(values)):]
	}
	return dst, nil
}

// ViewFloat32s returns the float32 numbers in b, in place if alignment and byte order allow it, and otherwise as a copy.
func ViewFloat32s(b []byte) []float32 {
	x, ok := Float32s(b)
	if !ok {
		x = make([]float32, len(b)/4)
		CopyFloat32s(x, b)
	}
	return x
}

func viewInt64s(b []byte) []int64 {
	x, ok := view[int64](b)
	if !ok {
		x = make([]int64, len(b)/8)
		for i := range x {
			x[i] = int64(le.Uint64(b[8*i:]))
		}
	}
	return x
}
