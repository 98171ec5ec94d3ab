package sitelink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"tributary/comm/wire"
	"tributary/internal/pieces"
)

// The tail of a Parcel message has an entry for each part: its length and checksum as little-endian uint64, and a byte
// that is 1 if the part's bytes follow at once.
const (
	entryBytes = 17
	maxParts   = 8
	// maxInline is the longest part that travels with its offer, which saves a round trip.
	maxInline = pieces.Len
)

// offer describes one part of a parcel.
type offer struct {
	ref  pieces.Ref
	data []byte // nil unless the part came with its offer
}

// encodeOffers returns the tail that offers parts. It includes the short parts for which inline reports true.
func encodeOffers(parts []pieces.Value, inline func(part int) bool) (tail []byte) {
	for i, part := range parts {
		tail = binary.LittleEndian.AppendUint64(tail, part.Ref.Len)
		tail = binary.LittleEndian.AppendUint64(tail, part.Ref.Sum)
		if part.Ref.Len > 0 && part.Ref.Len <= maxInline && inline(i) {
			tail = append(append(tail, 1), part.Data...)
		} else {
			tail = append(tail, 0)
		}
	}
	return tail
}

// decodeOffers parses the result of [encodeOffers]. The offers refer to tail.
func decodeOffers(tail []byte) (offers []offer, err error) {
	for len(tail) > 0 {
		if len(tail) < entryBytes || len(offers) == maxParts {
			return nil, fmt.Errorf("its offer has %d stray bytes after %d parts", len(tail), len(offers))
		}
		o := offer{ref: pieces.Ref{Len: binary.LittleEndian.Uint64(tail), Sum: binary.LittleEndian.Uint64(tail[8:])}}
		inline := tail[entryBytes-1]
		tail = tail[entryBytes:]
		if inline == 1 && o.ref.Len > 0 && o.ref.Len <= min(maxInline, uint64(len(tail))) {
			o.data, tail = tail[:o.ref.Len], tail[o.ref.Len:]
		} else if inline != 0 {
			return nil, fmt.Errorf("its offer lacks the %d bytes of part %d", o.ref.Len, len(offers))
		}
		if (o.data != nil || o.ref.Len == 0) && pieces.NewValue(o.data).Ref != o.ref {
			return nil, errChecksum
		}
		offers = append(offers, o)
	}
	return offers, nil
}

var errChecksum = errors.New("one of its parts does not have the offered checksum")

// Room returns a buffer for each part of a parcel, or an error if the parts must not have these lengths.
type Room func(lengths []uint64) ([][]byte, error)

// outgoing is a parcel that this process offers. Its parts must not change meanwhile.
type outgoing struct {
	number uint64
	parts  []pieces.Value
}

// offer completes the header of the parcel's offer, and returns its tail.
func (o *outgoing) offer(h *wire.Header, inline func(part int) bool) []byte {
	tail := encodeOffers(o.parts, inline)
	h.Kind = wire.Parcel
	h.Step = o.number
	h.CRC = wire.Checksum(tail)
	return tail
}

// never is the argument inline for a repeated offer, whose first copy may still be on a slow link.
func never(int) bool { return false }

// piece completes the header of the answer to the request m, and returns its tail. ok is false if m asks for nothing
// that this parcel has.
func (o *outgoing) piece(h *wire.Header, m *wire.Message) (tail []byte, ok bool) {
	request, ok := wire.PieceRequestOf(&m.Header)
	if !ok || m.Step != o.number || m.Chunk >= uint32(len(o.parts)) {
		return nil, false
	}
	reply, ok := o.parts[m.Chunk].Answer(request)
	h.Kind = wire.ParcelPiece
	h.Step = o.number
	h.Chunk = m.Chunk
	wire.PieceReply(reply).Put(h)
	return reply.Data, ok
}

// partKey names a part of the parcel that is arriving from a peer. A site has only peer 0.
type partKey struct{ peer, part int }

// incoming is a parcel that this process is receiving.
type incoming struct {
	receiver *pieces.Receiver[partKey]
	peer     int
	number   uint64
	parts    []pieces.Value
	missing  int // the number of parts that have not arrived
}

// begin starts to receive the offered parts into buffers. held has the peer's previous parts, which need not travel again.
func (in *incoming) begin(offers []offer, room Room, held []pieces.Value, now time.Duration) error {
	lengths := make([]uint64, len(offers))
	for i, o := range offers {
		if i >= len(held) || held[i].Ref != o.ref {
			lengths[i] = o.ref.Len
		}
	}
	buffers, err := room(lengths)
	if err != nil {
		return err
	}
	for i, o := range offers {
		part := pieces.Value{Ref: o.ref, Data: buffers[i]}
		switch {
		case lengths[i] != o.ref.Len:
			part = held[i]
		case uint64(len(o.data)) == o.ref.Len:
			copy(part.Data, o.data)
		default:
			in.receiver.Begin(partKey{in.peer, i}, o.ref, part.Data, now)
			in.missing++
		}
		in.parts = append(in.parts, part)
	}
	return nil
}

// take handles the ParcelPiece m.
func (in *incoming) take(m *wire.Message, now time.Duration) error {
	reply, ok := wire.PieceReplyOf(m)
	if !ok || m.Step != in.number || m.Chunk >= maxParts {
		return nil
	}
	switch _, outcome := in.receiver.Take(partKey{in.peer, int(m.Chunk)}, reply, now); outcome {
	case pieces.Complete:
		in.missing--
	case pieces.Mismatch:
		return errChecksum
	}
	return nil
}

// drop ends the parcel's transfers, so that its buffers are no longer written.
func (in *incoming) drop() {
	in.receiver.DropIf(func(k partKey) bool { return k.peer == in.peer })
}

// share returns the fraction of the parcel's bytes that have arrived.
func (in *incoming) share() float64 {
	var lacking, all uint64
	for i, part := range in.parts {
		all += part.Ref.Len
		if p, ok := in.receiver.Progress(partKey{in.peer, i}); ok {
			lacking += p.Ref.Len - p.Received
		}
	}
	return 1 - float64(lacking)/float64(max(all, 1))
}

func (in *incoming) data() [][]byte {
	data := make([][]byte, len(in.parts))
	for i, part := range in.parts {
		data[i] = part.Data
	}
	return data
}

// ask completes the header of a request for a piece of this parcel.
func (in *incoming) ask(h *wire.Header, due pieces.Due[partKey]) {
	h.Kind = wire.AskParcel
	h.Step = in.number
	h.Chunk = uint32(due.Key.part)
	wire.PieceRequest(due.Request).Put(h)
}

func refsOf(parts []pieces.Value) []pieces.Ref {
	var refs []pieces.Ref
	for _, part := range parts {
		refs = append(refs, part.Ref)
	}
	return refs
}
