package protocol

import (
	"hash/crc32"

	"tributary/comm/wire"
)

// StateID is a fingerprint of a rank's opaque state: its length and two fast checksums. A State message that carries a
// StateID instead of a payload means that the state is unchanged.
type StateID struct {
	Count, CRC uint32
	Seq        uint64
}

// IdentifyState returns the fingerprint of a rank's opaque state.
func IdentifyState(state []byte) StateID {
	return StateID{uint32(len(state)), wire.Checksum(state), uint64(crc32.ChecksumIEEE(state))}
}
