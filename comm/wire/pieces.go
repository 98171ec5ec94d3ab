package wire

import "tributary/internal/base/pieces"

// The views in this file describe the transfer of a large value in pieces. They use the fields hi, d, at, n, pb, sq and
// cr. The kind of the message and its other fields say which value is meant.

// Offer names a large value that its holder offers.
type Offer pieces.Ref

// Put writes o to a header.
func (o Offer) Put(h *Header) { h.Hi, h.Digest = o.Len, o.Sum }

// OfferOf returns the large value that an offer, a request or a reply names, and reports whether it names one.
func OfferOf(h *Header) (pieces.Ref, bool) { return pieces.Ref{Len: h.Hi, Sum: h.Digest}, h.Hi != 0 }

// PieceRequest asks for a piece of a large value, or is a probe.
type PieceRequest pieces.Request

// Put writes q to a header.
func (q PieceRequest) Put(h *Header) {
	Offer(q.Ref).Put(h)
	h.At, h.Count, h.Seq, h.Probe = q.At, q.Len, q.Probe, uint8(bit(q.Probe != 0))
}

// PieceRequestOf returns the request in a header, and reports whether there is one.
func PieceRequestOf(h *Header) (pieces.Request, bool) {
	ref, named := OfferOf(h)
	return pieces.Request{Ref: ref, At: h.At, Len: h.Count, Probe: h.Seq}, named && (h.Count != 0 || h.Seq != 0)
}

// PieceReply answers a [PieceRequest].
type PieceReply pieces.Reply

// Put writes r to the header of a message whose payload is r.Data.
func (r PieceReply) Put(h *Header) {
	Offer(r.Ref).Put(h)
	h.At, h.Seq, h.CRC = r.At, r.Probe, Checksum(r.Data)
}

// PieceReplyOf returns the reply in m, which refers to m's payload. It reports whether there is one, and it is intact.
func PieceReplyOf(m *Message) (pieces.Reply, bool) {
	ref, named := OfferOf(&m.Header)
	reply := pieces.Reply{Ref: ref, At: m.At, Data: m.Tail, Probe: m.Seq}
	return reply, named && (len(m.Tail) > 0) != (m.Seq != 0) && m.Sound()
}
