// Package pieces transfers values that are too long for one message.
//
// The holder of a [Value] offers its [Ref]. A [Receiver] then requests the value piece by piece, within a window. The
// holder keeps no state for a transfer: it answers each [Request] with a [Reply]. The receiver sends a probe before it
// repeats a request. The answer travels behind the pieces that were requested earlier, so a slow link carries each
// piece once.
//
// Checkpoint files have their own messages and may cross any link, so an [AdaptiveWindow] paces them. Package flow
// drives it.
//
// The package performs no I/O and reads no clock. Package wire puts offers, requests and replies into messages.
package pieces

import "hash/crc32"

const (
	// Len is the usual length of a piece in bytes.
	Len = 256 << 10
	// MaxLen is the longest piece that a holder sends.
	MaxLen = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Ref identifies a value by its length and checksum. The zero Ref identifies the empty value.
type Ref struct {
	Len uint64 // in bytes
	Sum uint64 // the CRC-32C in the upper half, and the CRC-32 in the lower half
}

// extend returns the Ref of r's value followed by data.
func (r Ref) extend(data []byte) Ref {
	upper, lower := uint32(r.Sum>>32), uint32(r.Sum)
	for rest := data; len(rest) > 0; {
		block := rest[:min(len(rest), Len)] // The second checksum finds the block in the CPU cache.
		upper = crc32.Update(upper, castagnoli, block)
		lower = crc32.Update(lower, crc32.IEEETable, block)
		rest = rest[len(block):]
	}
	return Ref{r.Len + uint64(len(data)), uint64(upper)<<32 | uint64(lower)}
}

// Value is a value with its Ref. Data must not change while the value is offered.
type Value struct {
	Ref  Ref
	Data []byte
}

// NewValue computes the checksum of data, which it does not copy.
func NewValue(data []byte) Value { return Value{Ref{}.extend(data), data} }

// Request asks the holder of a value for one piece, or is a probe.
type Request struct {
	Ref   Ref
	At    uint64 // the offset of the piece
	Len   uint32 // the length of the piece
	Probe uint64 // the number of the probe, or 0 if a piece is wanted
}

// Reply is a piece, or the answer to a probe.
type Reply struct {
	Ref   Ref
	At    uint64
	Data  []byte // empty in the answer to a probe
	Probe uint64
}

// Answer returns the reply to q, which refers to v.Data. ok is false if q is about another value, or asks for an
// impossible piece.
func (v Value) Answer(q Request) (r Reply, ok bool) {
	size := uint64(len(v.Data))
	switch {
	case q.Ref != v.Ref:
		return Reply{}, false
	case q.Probe != 0:
		return Reply{Ref: v.Ref, Probe: q.Probe}, true
	case q.Len == 0 || q.Len > MaxLen || q.At >= size || uint64(q.Len) > size-q.At:
		return Reply{}, false
	}
	return Reply{Ref: v.Ref, At: q.At, Data: v.Data[q.At : q.At+uint64(q.Len)]}, true
}
