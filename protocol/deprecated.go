package protocol

import (
	"hash/crc32"

	"tributary/comm/wire"
	"tributary/layout"
)

// Deprecated: Use [BufferBytes].
func BesideBytes(l *layout.Layout, ci int, e wire.Encoding) int { return BufferBytes(l, ci, e) }

// StateID is the fingerprint of a short state.
//
// Deprecated: Use [wire.SameState].
type StateID struct {
	Count, CRC uint32
	Seq        uint64
}

// IdentifyState returns the fingerprint of a short state.
//
// Deprecated: Use [wire.SameState].
func IdentifyState(state []byte) StateID {
	return StateID{uint32(len(state)), wire.Checksum(state), uint64(crc32.ChecksumIEEE(state))}
}
