package replica

import (
	"encoding/binary"
	"errors"
	"time"

	"tributary/comm/wire"
)

// inputKind says which method of the shard an input calls. The numbers must never change.
type inputKind uint8

const (
	message        inputKind = iota + 1
	tick                     // x and y are the bytes that the primary has loaded, and their total.
	saved                    // x and y are the timeline and the step of the checkpoint, as in the next five kinds.
	notSaved                 // text is the error, as in the next kinds.
	loaded                   // Both servers have read the checkpoint.
	notLoaded                // The shard tries again.
	damaged                  // The checkpoint can never be loaded.
	diverged                 // The two servers have written different files.
	unsendable               // The primary can never send one of the shard's messages.
	secret                   // text is the encrypted key of a private job's noise.
	promotion                // The backup continues under its new epoch. This input is never in the stream.
	chunkAggregate           // msg holds the aggregate of the values that the primary has withheld for a chunk.
	localReaders             // text names the workers that get their parameters from the backup.
	numKinds
)

func (k inputKind) hasMessage() bool   { return k == message || k == chunkAggregate }
func (k inputKind) endsDiskWork() bool { return saved <= k && k <= diverged }

// input is one call into the shard, with everything that its result depends on.
type input struct {
	n, last uint64 // numbers of its first and last frame; 0 if it was never in the stream
	kind    inputKind
	time    time.Duration
	buffer  int64 // what [shard.Config.Buffer] returns
	msg     *wire.Message
	vouched bool    // msg came through shared memory; see [wire.Message.Vouch]
	pieces  []piece // the frames that follow with the payload of msg
	x, y    uint64
	text    string
}

// piece describes a frame that holds a payload, or a part of one.
type piece struct{ len, crc uint32 }

// size returns the bytes that count against the limit of a queue.
func (in *input) size() int {
	if in.msg == nil {
		return headLen + len(in.text)
	}
	return headLen + len(in.msg.Tail)
}

// An encoded input has these little-endian fields, which keep a payload aligned to eight bytes:
//
//	n(8) time(8) buffer(8) kind(1) vouched(1) withheld(1) zero(1) pieces(4), and len(4) crc(4) for each piece
//	a message or an aggregate: its frame, without the payload if that is withheld or follows in pieces
//	any other kind: x(8) y(8) text
const (
	headLen = 32
	// maxPayload bounds the payload of a message. It is twice what a connection carries.
	maxPayload = 16 << 20
)

var le = binary.LittleEndian

// encode returns the first frame of the input.
func (in *input) encode() []byte {
	b := make([]byte, headLen, 256)
	le.PutUint64(b, in.n)
	le.PutUint64(b[8:], uint64(in.time))
	le.PutUint64(b[16:], uint64(in.buffer))
	if b[24] = byte(in.kind); in.vouched {
		b[25] = 1
	}
	if in.msg != nil {
		b[26] = byte(in.msg.Withheld)
	}
	le.PutUint32(b[28:], uint32(len(in.pieces)))
	for _, p := range in.pieces {
		b = le.AppendUint32(le.AppendUint32(b, p.len), p.crc)
	}
	switch {
	case !in.kind.hasMessage():
		return append(le.AppendUint64(le.AppendUint64(b, in.x), in.y), in.text...)
	case len(in.pieces) > 0 || in.msg.Withheld != wire.NotWithheld:
		return wire.AppendHeader(b, &in.msg.Header)
	}
	return wire.Append(b, &in.msg.Header, in.msg.Tail)
}

var errInput = errors.New("the frame is not a valid input")

// decode parses the first frame of an input. It is safe on untrusted bytes. The message of the result refers to b, and
// calls release when it is released.
func decode(b []byte, release func()) (input, error) {
	if len(b) < headLen || b[25] > 1 || wire.Withheld(b[26]) > wire.WithheldValues || b[27] != 0 {
		return input{}, errInput
	}
	in := input{n: le.Uint64(b), time: time.Duration(le.Uint64(b[8:])), buffer: int64(le.Uint64(b[16:])), kind: inputKind(b[24]), vouched: b[25] == 1}
	withheld := wire.Withheld(b[26])
	pieces, b := uint64(le.Uint32(b[28:])), b[headLen:]
	if in.kind < message || in.kind == promotion || in.kind >= numKinds || in.buffer < 0 || pieces > uint64(len(b)/8) {
		return input{}, errInput
	}
	if withheld != wire.NotWithheld && (in.kind != message || pieces > 0 || in.vouched) {
		return input{}, errInput
	}
	in.last = in.n + pieces
	if !in.kind.hasMessage() {
		if pieces > 0 || in.vouched || len(b) < 16 || in.kind == secret && len(b) != 16+secretLen {
			return input{}, errInput
		}
		in.x, in.y, in.text = le.Uint64(b), le.Uint64(b[8:]), string(b[16:])
		return in, nil
	}
	for total := uint64(0); pieces > 0; pieces, b = pieces-1, b[8:] {
		p := piece{le.Uint32(b), le.Uint32(b[4:])}
		if total += uint64(p.len); p.len == 0 || total > maxPayload {
			return input{}, errInput
		}
		in.pieces = append(in.pieces, p)
	}
	m, err := wire.Decode(b, release)
	if err != nil || len(m.Tail) > 0 && (len(in.pieces) > 0 || withheld != wire.NotWithheld) {
		return input{}, errInput
	}
	m.Withheld = withheld
	in.msg = m
	return in, nil
}
