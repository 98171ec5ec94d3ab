package sitelink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/base/pieces"
)

// The tail of a Parcel message has an entry for each part: its length and checksum as little-endian uint64, and in one
// byte the number of its pieces that follow unasked.
const (
	entryBytes = 17
	maxParts   = 8
)

// offer describes one part of a parcel.
type offer struct {
	ref    pieces.Ref
	pushed uint8 // the number of pieces that follow the offer
}

func encodeOffers(offers []offer) (tail []byte) {
	for _, o := range offers {
		tail = binary.LittleEndian.AppendUint64(tail, o.ref.Len)
		tail = binary.LittleEndian.AppendUint64(tail, o.ref.Sum)
		tail = append(tail, o.pushed)
	}
	return tail
}

func decodeOffers(tail []byte) (offers []offer, err error) {
	if len(tail)%entryBytes != 0 || len(tail) > maxParts*entryBytes {
		return nil, fmt.Errorf("its offer has %d bytes", len(tail))
	}
	for entry := range slices.Chunk(tail, entryBytes) {
		ref := pieces.Ref{Len: binary.LittleEndian.Uint64(entry), Sum: binary.LittleEndian.Uint64(entry[8:])}
		offers = append(offers, offer{ref, entry[entryBytes-1]})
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

// sender sends a message to the peer. The header has the fields that name both processes.
type sender struct {
	header wire.Header
	send   func(h *wire.Header, tail []byte)
}

// offer offers the parcel. Its first pieces follow at once as far as budget bytes allow, except those of the parts that
// the peer holds. A repeated offer has no budget, because the first one's pieces may still be on a slow link.
func (o *outgoing) offer(to sender, budget uint64, holds []pieces.Ref) {
	offers := make([]offer, len(o.parts))
	for i, part := range o.parts {
		offers[i].ref = part.Ref
		if i < len(holds) && holds[i] == part.Ref {
			continue
		}
		size := min(part.Ref.Len, pieces.Window*pieces.Len)
		if size > budget {
			size = budget / pieces.Len * pieces.Len
		}
		budget -= size
		offers[i].pushed = uint8((size + pieces.Len - 1) / pieces.Len)
	}
	h, tail := to.header, encodeOffers(offers)
	h.Kind = wire.Parcel
	h.Step = o.number
	h.CRC = wire.Checksum(tail)
	to.send(&h, tail)
	for i, part := range offers {
		for at := uint64(0); at < uint64(part.pushed)*pieces.Len; at += pieces.Len {
			o.sendPiece(to, uint32(i), pieces.Request{Ref: part.ref, At: at, Len: uint32(min(pieces.Len, part.ref.Len-at))})
		}
	}
}

// answer sends the piece that the AskParcel m asks for, if this parcel has it.
func (o *outgoing) answer(to sender, m *wire.Message) {
	if request, ok := wire.PieceRequestOf(&m.Header); ok && m.Step == o.number && m.Chunk < uint32(len(o.parts)) {
		o.sendPiece(to, m.Chunk, request)
	}
}

func (o *outgoing) sendPiece(to sender, part uint32, request pieces.Request) {
	reply, ok := o.parts[part].Answer(request)
	if !ok {
		return
	}
	h := to.header
	h.Kind = wire.ParcelPiece
	h.Step = o.number
	h.Chunk = part
	wire.PieceReply(reply).Put(&h)
	to.send(&h, reply.Data)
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
		case o.ref.Len > 0:
			key := partKey{in.peer, i}
			in.receiver.Begin(key, o.ref, part.Data, now)
			in.receiver.Expect(key, int(o.pushed), now)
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
