package wire

import (
	"encoding/binary"

	"tributary/internal/base/pieces"
)

// StatePart selects one of the two parts of a rank's state, which are stored together and can be read separately.
type StatePart uint32

// The parts of a state. The numbers must never change.
const (
	StateHead StatePart = iota // A State message from a worker carries only this part, and the body is then empty.
	StateBody
	NumStateParts
)

// Put writes p to the header of an AskState, State, AskStatePiece or StatePiece.
func (p StatePart) Put(h *Header) { h.Chunk = uint32(p) }

// StatePartOf returns the part that a message is about, and reports whether such a part exists.
func StatePartOf(h *Header) (StatePart, bool) {
	return StatePart(h.Chunk), StatePart(h.Chunk) < NumStateParts
}

// BodyLen is the length of a stored state's body, which a shard names in its answer to every request for that state.
type BodyLen struct{ Bytes uint64 }

// Put writes n to the header of a State.
func (n BodyLen) Put(h *Header) { h.Lo = n.Bytes }

// BodyLenOf returns the length in a State.
func BodyLenOf(h *Header) BodyLen { return BodyLen{h.Lo} }

// Norm is the norm, before clipping, of the gradient in the update that precedes a state.
type Norm struct{ Value float64 }

const normMetric = "norm"

// Put writes n to the header of a State.
func (n Norm) Put(h *Header) { h.Text, h.Value = normMetric, n.Value }

// NormOf returns the norm in a State, and reports whether it has one.
func NormOf(h *Header) (Norm, bool) { return Norm{h.Value}, h.Text == normMetric }

// OfferedState identifies the parts of a state in an OfferState.
type OfferedState [NumStateParts]pieces.Ref

const refBytes = 16

// Payload returns the payload of an OfferState: the length and the checksum of each part, as uint64.
func (o OfferedState) Payload() (payload []byte) {
	for _, ref := range o {
		payload = binary.LittleEndian.AppendUint64(payload, ref.Len)
		payload = binary.LittleEndian.AppendUint64(payload, ref.Sum)
	}
	return payload
}

// OfferedStateOf parses the payload of an OfferState, and reports whether it is well formed.
func OfferedStateOf(payload []byte) (o OfferedState, ok bool) {
	if len(payload) != len(o)*refBytes {
		return o, false
	}
	for i := range o {
		b := payload[i*refBytes:]
		o[i] = pieces.Ref{Len: binary.LittleEndian.Uint64(b), Sum: binary.LittleEndian.Uint64(b[8:])}
	}
	return o, true
}

// Fits reports whether the parts together have at most limit bytes.
func (o OfferedState) Fits(limit int64) bool {
	head, body := o[StateHead].Len, o[StateBody].Len
	return head <= uint64(limit) && body <= uint64(limit)-head
}
