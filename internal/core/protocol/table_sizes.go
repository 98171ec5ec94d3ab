package protocol

import "encoding/binary"

// TableSizes is the size of one shard's part of a job's embedding tables. It ends the payload of the shard's reports.
type TableSizes struct {
	Rows         []int64 // by table
	FullestChunk int64   // the most bytes that the rows of one chunk count against [Terms.BucketMemory]
}

// Append appends the sizes to payload, as little-endian int64.
func (s *TableSizes) Append(payload []byte) []byte {
	for _, rows := range s.Rows {
		payload = binary.LittleEndian.AppendUint64(payload, uint64(rows))
	}
	return binary.LittleEndian.AppendUint64(payload, uint64(s.FullestChunk))
}

// CutTableSizes splits the payload of a report into the sizes of the given number of tables and the bytes before them.
// It reports whether the payload has sizes.
func CutTableSizes(payload []byte, tables int) (sizes TableSizes, rest []byte, ok bool) {
	at := len(payload) - 8*(tables+1)
	if tables == 0 || at < 0 {
		return sizes, payload, false
	}
	numbers := make([]int64, tables+1)
	for i := range numbers {
		numbers[i] = int64(binary.LittleEndian.Uint64(payload[at+8*i:]))
	}
	return TableSizes{numbers[:tables], numbers[tables]}, payload[:at], true
}
