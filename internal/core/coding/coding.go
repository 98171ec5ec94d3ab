// Package coding shortens the tensors on a direct connection without loss. Gradients are coded alone. Weights are coded
// against their base, the last payload that the connection has carried for their chunk. Both ends agree on it because
// the stream is reliable and ordered, and a new connection has none. So no state machine knows about coding.
//
// A [Channel] is one end of a connection, [Bases] is the memory that the connections of a server or a worker share, and
// [Process] limits the CPU time.
package coding

import (
	"fmt"
	"os"
	"sync/atomic"

	"tributary/comm/wire"
	"tributary/internal/base/lossless"
	"tributary/internal/base/role"
)

// Variable is the environment variable that selects a process's [Mode].
const Variable = "TRIBUTARY_LOSSLESS"

// Mode says when a process codes the tensors of a job that allows it.
type Mode string

// The modes.
const (
	Auto Mode = "auto" // while the network holds the process's bytes back
	On   Mode = "on"   // whatever it sends over TCP
	Off  Mode = "off"  // never, and its peers send it no codes
)

// ReadMode returns the mode that [Variable] selects. With an error, that is Auto.
func ReadMode() (Mode, error) {
	switch m := Mode(os.Getenv(Variable)); m {
	case "":
		return Auto, nil
	case Auto, On, Off:
		return m, nil
	default:
		return Auto, fmt.Errorf("%s=%.20s: want auto, on or off", Variable, m)
	}
}

// Terms let one end of a connection code the tensors of a job. Without them it codes nothing, so a job whose lengths must
// not tell of its values simply has none.
type Terms struct {
	Submission uint64 // Another submission of the job's name stays raw.
	Versions   int    // how many payloads of a chunk a sender keeps: 1 if all receivers are in step, and else 2
	Bytes      int64  // the most that all of the job's bases take in this server or worker
}

// Meter counts the bytes of one job's tensors on a server's sockets. Its methods accept nil.
type Meter struct{ travelled, saved atomic.Uint64 }

func (m *Meter) count(travelled, saved int) {
	if m != nil {
		m.travelled.Add(uint64(travelled))
		m.saved.Add(uint64(saved))
	}
}

// Take returns the bytes that have travelled since the last call, and those that coding has saved.
func (m *Meter) Take() (travelled, saved uint64) {
	if m == nil {
		return 0, 0
	}
	return m.travelled.Swap(0), m.saved.Swap(0)
}

// LeastBytes is the length above which a payload may be coded. It is a part of the protocol.
const LeastBytes = 4 << 10

// widthOf returns the width of the values in a payload. It reports false for the encodings that are already dense, and
// for masked ones.
func widthOf(h *wire.Header) (lossless.Width, bool) {
	switch h.Encoding.Values() {
	case wire.F32:
		return lossless.Single, true
	case wire.BF16, wire.F16:
		return lossless.Half, true
	}
	return 0, false
}

// seriesKey names the payloads of a job that are versions of the same weights.
type seriesKey struct {
	kind        wire.Kind
	encoding    wire.Encoding
	chunk, rank uint32
	at          uint64
	bytes       int
}

// seriesOf returns the series of a payload of n bytes, if that has weights.
func seriesOf(h *wire.Header, n int) (_ seriesKey, ok bool) {
	if h.Kind == wire.Peer {
		return seriesKey{kind: wire.Peer, encoding: h.Encoding, rank: h.Rank, at: h.At, bytes: n}, true
	}
	weights := h.Kind.HasParams() && h.Role != role.Residual || h.Kind == wire.Commit && h.Encoding == wire.F32
	return seriesKey{kind: wire.Params, encoding: h.Encoding, chunk: h.Chunk, bytes: n}, weights && h.Point == 0
}
